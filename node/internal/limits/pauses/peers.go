package pauses

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Path is where a node serves its peers' exchanges.
const Path = "/internal/cluster/pauses"

const (
	exchangeInterval = time.Second
	// exchangeTimeout is the longest wait for a peer, and for the member list when the node starts.
	exchangeTimeout = time.Second
	readyInterval   = 10 * time.Millisecond
	probeTimeout    = 500 * time.Millisecond
)

// Peers is the node's cluster.
type Peers interface {
	exchange.Peers
	Ready() error
}

// message is the request and the response of an exchange.
type message struct {
	Records records `cbor:"1,keyasint"`
	// InFlight counts the responder's requests at each paused backend.
	InFlight map[string]int `cbor:"2,keyasint,omitempty"`
	// Uninformed means that the responder has just started too, and may lack records.
	Uninformed bool `cbor:"3,keyasint,omitempty"`
}

// Run keeps the peers and the store up to date until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.join(ctx)
	var limitsSentAt time.Time
	for {
		var tick <-chan time.Time
		current := s.current()
		paused := current.pauseAnyHost() || slices.ContainsFunc(s.cfg.Pools.Members(), current.paused)
		limited := current.limits().needExchange(limitsSentAt)
		s.release(ctx, (paused || limited || s.uninformed.Load()) && s.exchange(ctx))
		if paused {
			s.refreshRegions(ctx)
		}
		if limited {
			limitsSentAt = time.Now()
			s.share(ctx, regionMessage{})
		}
		if len(current) > 0 || s.uninformed.Load() {
			_ = s.save(ctx, exchangeInterval) // the next round tries again
			tick = time.After(exchangeInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.changed:
		case <-tick:
		}
	}
}

// exchange sends the records to all peers, and merges theirs. It reports whether there was a peer to ask.
func (s *Service) exchange(ctx context.Context) (asked bool) {
	if s.cfg.Peers == nil || ctx.Err() != nil {
		return false
	}
	sent := s.current()
	result, _ := fanout.Ask(ctx, s.cfg.Fanout, fanout.Request[message]{ // only Self could fail it
		Scope: fanout.Region, Timeout: exchangeTimeout,
		Member: func(ctx context.Context, id string) (message, error) {
			response, err := exchange.Send(ctx, s.cfg.Peers, id, Path, message{Records: sent})
			if err == nil {
				s.merge(response.Records)
			}
			return response, err
		},
	})
	var silent []string
	for _, m := range result.Missing {
		if !errors.Is(m.Err, fanout.ErrAway) && (!errors.Is(m.Err, syscall.ECONNREFUSED) || !s.cfg.Refuses(ctx, m.Node)) {
			silent = append(silent, m.Node)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported, s.reports, s.missing, s.absent = sent, result.Members, silent, fanout.Names(result.Missing)
	return len(s.cfg.Peers.PeerIDs()) > 0
}

// absentees returns the present and former members that have missed the latest exchange.
func (s *Service) absentees(ctx context.Context, lifts bool) (missing, stopped []string) {
	s.mu.Lock()
	absent := s.absent
	s.mu.Unlock()
	return s.splitStopped(ctx, absent, lifts)
}

// splitStopped finds the members that neither run nor hold jobs. One with jobs stays missing: it asks for the records
// when it starts, but runs those jobs if no peer responds. A node or a region that was taken over may only be cut off
// and still send, so it is missing too, unless the change only lifts a pause or a limit.
func (s *Service) splitStopped(ctx context.Context, names []string, lifts bool) (missing, stopped []string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	refuses := make([]bool, len(names))
	var probing sync.WaitGroup
	for i, name := range names {
		probing.Go(func() { refuses[i] = s.cfg.Refuses != nil && s.cfg.Refuses(ctx, name) })
	}
	probing.Wait()
	for i, name := range names {
		if refuses[i] && !s.cfg.MayReturnWithWork(name) {
			stopped = append(stopped, name)
		} else if !lifts || !s.cfg.TakenOver(name) {
			missing = append(missing, name)
		}
	}
	return missing, stopped
}

// ServeHTTP responds to a peer's exchange.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		if s.merge(request.Records); s.uninformed.Load() && !s.awaiting.Load() { // two waiting nodes would wake each other
			chans.Notify(s.changed)
		}
		if err := s.applyRoutes(r.Context()); err != nil {
			return message{}, err
		}
		response := message{Records: s.current(), InFlight: make(map[string]int), Uninformed: s.starting.Load() || s.uninformed.Load()}
		for _, b := range s.members(response.Records) {
			if response.Records.paused(b) {
				response.InFlight[b.key()] = s.draining(b, response.Records)
			}
		}
		return response, nil
	})
}
