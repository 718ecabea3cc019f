package keylookup

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

const (
	// probeInterval is the time between two probes of a peer in a small cluster. It is retryInterval while the peer's summary is missing.
	probeInterval = 2 * time.Second
	retryInterval = 500 * time.Millisecond
	// probeSpacing is the mean time between a node's probes in a large cluster, where they are most of its idle work.
	probeSpacing = 100 * time.Millisecond
	// maxUnready is the longest that a node waits for its first exchange of summaries.
	maxUnready = 2 * time.Second
	// lookupTries allows for pooled connections that the peer has just closed, as it does when it drains.
	lookupTries = 3
)

// Run maintains the node's summary and probes its peers until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	s.running.Store(&ctx)
	defer s.running.Store(nil)
	running.Go(func() { s.scan(ctx) })
	defer time.AfterFunc(maxUnready, func() { s.ready.Store(true) }).Stop()
	watched := make(map[*peer]context.CancelFunc)
	for range ctxtime.Rounds(ctx, retryInterval) {
		s.summary.settle(time.Now())
		m := s.members()
		s.dropLeft()
		for _, p := range m.peers {
			if watched[p] == nil {
				watch, stop := context.WithCancel(ctx)
				watched[p] = stop
				running.Go(func() { s.watch(watch, p) })
			}
		}
		for p, stop := range watched {
			if m.byID[p.id] != p {
				stop()
				delete(watched, p)
			}
		}
	}
	return nil
}

// Ready returns a fault until the node has exchanged summaries with each running peer, or for maxUnready. A member
// whose summary the others lack can hold any key, so its silence would stop the new jobs of all tenants.
func (s *Service) Ready() error {
	if s.ready.Load() {
		return nil
	}
	for _, p := range s.members().peers {
		if p.presence().health != down && (!p.hasCopy() || !p.hasOurSummary.Load()) {
			return fault.New(fault.Unavailable, "the node has not exchanged its list of tenants with %s yet", p.id)
		}
	}
	s.ready.Store(true)
	return nil
}

// ProbeNow starts a probe of each peer. A report can be older than its peer's restart, which may take less than probeInterval.
func (s *Service) ProbeNow() {
	for _, p := range s.members().peers {
		p.requestProbe()
	}
}

// watch probes a peer until ctx ends.
func (s *Service) watch(ctx context.Context, p *peer) {
	defer s.RouteOwners.Forget(p.id)
	for ctx.Err() == nil {
		began, interval := time.Now(), retryInterval
		if valid := s.probe(ctx, p); valid {
			interval = intervalFor(len(s.members().peers))
		}
		select {
		case <-time.After(interval - time.Since(began)):
		case <-p.wake:
		case <-ctx.Done():
		}
	}
}

// intervalFor returns the time between two probes of one of that many peers. It leaves a probe half of copyTTL to renew the copy.
func intervalFor(peers int) time.Duration {
	return min(max(time.Duration(peers)*probeSpacing, probeInterval), copyTTL/2)
}

// probe checks a peer's health and updates the copy of its summary. It reports whether the copy is now valid. A probe is a lookup
// of the empty key.
func (s *Service) probe(ctx context.Context, p *peer) bool {
	began, at, m := time.Now(), p.beginProbe(), s.members()
	if !p.hasCopy() {
		var borrowing sync.WaitGroup
		defer borrowing.Wait()
		untilResponse, cancel := context.WithCancel(ctx)
		defer cancel()
		borrowing.Go(func() { s.borrowCopy(untilResponse, p) })
	}
	resp, o := s.post(liveness.WithKind(ctx, liveness.Probe), p, request{wireKey: noKey, Summary: &at}, lookupTimeout)
	if ctx.Err() != nil {
		return false
	}
	if o.health != responsive {
		resp.Routes = &routeowner.Report{Unavailable: true, Unreachable: true}
	} else if !resp.Draining {
		p.servedAt.Store(began.UnixNano())
	}
	s.RouteOwners.Observe(p.id, resp.Routes)
	valid := o.health == responsive && p.apply(resp.Summary, began, m)
	s.record(ctx, p, o, true)
	return valid
}

// borrowCopy gets the summary of a peer that is slow to respond from the other members. Without it, a node that starts while a peer
// hangs would reject the new keys of all tenants.
func (s *Service) borrowCopy(ctx context.Context, of *peer) {
	ctxtime.Sleep(ctx, announceTimeout)
	for _, p := range s.members().peers {
		if p != of && ctx.Err() == nil && !of.hasCopy() {
			resp, _ := s.post(ctx, p, request{wireKey: noKey, CopyOf: of.id}, time.Second)
			of.setBorrowed(resp.Copy)
		}
	}
}

// outcome is what one request says about a peer.
type outcome struct {
	health health
	unsent bool // the request got no connection
	// unasked means that this node has no socket or rejects the peer's certificate. Neither shows that the peer has stopped.
	unasked bool
	err     error
}

var (
	errUnreadable = errors.New("the member cannot read its store")
	errIncomplete = errors.New("the response is not that of a node")
)

// post sends a request to a peer.
func (s *Service) post(ctx context.Context, p *peer, q request, timeout time.Duration) (resp response, _ outcome) {
	deadline := time.Now().Add(timeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	q.From, q.Process = s.SelfID, s.process()
	q.Clock = time.Now().UnixMicro()
	body, _ := json.Marshal(q) // every field can be encoded
	for try := 1; ; try++ {
		text, err := s.Peers.Post(ctx, p.id, Path, body)
		if err == nil {
			err = json.Unmarshal(text, &resp)
		}
		if err == nil && !resp.Unreadable && !resp.completes(q) {
			err = errIncomplete
		}
		// A connection's deadline can fire before that of ctx.
		timedOut := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || !time.Now().Before(deadline)
		switch {
		case err == nil && resp.Unreadable:
			return response{}, outcome{health: silent, err: errUnreadable}
		case err == nil:
			p.observe(resp.Process, resp.Clock, false)
			return resp, outcome{health: responsive}
		case errors.Is(err, liveness.ErrSilent):
			return response{}, outcome{health: silent, err: err}
		case dialerr.NoSocket(err), dialerr.BadCertificate(err):
			return response{}, outcome{health: silent, unasked: true, err: err}
		case timedOut && timeout <= announceTimeout:
			return response{}, outcome{health: slow, unsent: outbound.Unsent(err), err: err}
		case timedOut:
			return response{}, outcome{health: silent, unsent: outbound.Unsent(err), err: err}
		case try == lookupTries:
			return response{}, outcome{health: down, err: err}
		}
	}
}

// record updates a peer's health, and logs the changes that affect clients.
func (s *Service) record(ctx context.Context, p *peer, o outcome, probe bool) {
	if errors.Is(o.err, liveness.ErrSilent) { // lookups resume with the peer's first response; only probes give it up
		return
	}
	switch before, after := p.record(o, probe, time.Now()); {
	case before == after:
	case after == silent:
		s.Logger.InfoContext(ctx, "member does not respond to key lookups", "member", p.id, "error", o.err)
	case after >= abandoned:
		s.Logger.InfoContext(ctx, "accepting new keys without asking a member", "member", p.id, "error", o.err)
	}
}
