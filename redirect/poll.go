package redirect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
)

const (
	// probeTimeout bounds a background probe, and a call of the provider.
	probeTimeout = 5 * time.Second
	// maxErrorBody is how much of a response is read when it is not relayed.
	maxErrorBody = 4 << 10
)

// Run discovers and probes the regions until ctx ends. It must be called once, and returns nil.
func (rt *Router) Run(ctx context.Context) error {
	defer rt.closeIdle()
	defer rt.metrics.setRegions(nil)
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { rt.runHeartbeat(ctx) })
	firstRound := sync.OnceFunc(func() { close(rt.probed) })
	for discovered := false; ; {
		start, pause := time.Now(), rt.cfg.PollInterval
		discovered = rt.discover(ctx) || discovered
		if !discovered {
			pause = min(pause, recheckInterval)
		}
		limit := time.AfterFunc(connectTimeout, firstRound) // A silent region must not hold up the first requests.
		rt.probeAll(ctx)
		limit.Stop()
		firstRound()
		if !ctxtime.Sleep(ctx, pause-time.Since(start)) || ctx.Err() != nil {
			return nil
		}
	}
}

// discover refreshes the list of regions and reports whether the provider succeeded.
func (rt *Router) discover(ctx context.Context) bool {
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	list, err := rt.cfg.Provider.Regions(bounded)
	if err == nil {
		first := !rt.table.discovered.Load()
		rt.table.replace(list, rt.cfg.Self)
		if first {
			for _, r := range rt.cfg.Remembered {
				rt.table.suggest(r)
			}
		}
		return true
	}
	if ctx.Err() == nil {
		rt.metrics.discoveryErrors.Inc()
		if rt.table.discoveryFailed(err) {
			rt.cfg.Logger.WarnContext(ctx, "region discovery failed", "provider", rt.cfg.ProviderName, "error", err)
		}
	}
	return false
}

// probeAll probes all nodes in parallel.
func (rt *Router) probeAll(ctx context.Context) {
	var probes sync.WaitGroup
	for _, n := range rt.table.startProbes() {
		probes.Go(func() { rt.backgroundProbe(ctx, n) })
	}
	probes.Wait()
}

// Recheck probes the nodes of a region of which none responds, and returns with the outcome. A node that has just
// restarted would otherwise stay out of use until its next probe. Recheck skips the silent ones, which would delay it.
func (rt *Router) Recheck(ctx context.Context, region string) {
	var probes sync.WaitGroup
	for _, n := range rt.table.failingAtOnce(region) {
		probes.Go(func() { _ = rt.probe(ctx, n, rt.transport.RoundTrip) }) // the node stays down
	}
	probes.Wait()
}

// failingAtOnce returns the nodes of a region whose latest probes have failed without a timeout, unless one responds.
func (t *table) failingAtOnce(region string) (nodes []nodeAddr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.regions[region] {
		switch {
		case e.responds():
			return nil
		case !e.hidden && !e.unlisted && !e.silent():
			nodes = append(nodes, nodeAddr{region, e.url})
		}
	}
	return nodes
}

// backgroundProbe makes a probe that the table has asked for. A timeout is left to the heartbeat, which can tell it from
// a pause of this node. Any other failure ends the node's silence: one that drains or has closed its listener still
// finishes its open requests.
func (rt *Router) backgroundProbe(ctx context.Context, n nodeAddr) {
	bounded, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	err := rt.probe(bounded, n, rt.transport.RoundTrip)
	netErr, isNetErr := errors.AsType[net.Error](err)
	unanswered := bounded.Err() != nil || isNetErr && netErr.Timeout()
	if err != nil && !unanswered {
		rt.markDown(n.region, n.url, err)
	}
	rt.table.update(n.region, n.url, func(e *endpoint) {
		e.probing = false
		if !unanswered {
			e.silence = 0
		}
	})
}

// probe requests GET /ready through send. If the node is ready, it records the round trip and marks the node as live.
// The request is signed, so a node with another peer secret fails the probe.
func (rt *Router) probe(ctx context.Context, n nodeAddr, send func(*http.Request) (*http.Response, error)) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.url+rt.probePath(), http.NoBody)
	if err != nil {
		return err
	}
	rt.cfg.Seal.Sign(req, "", nil)
	start := time.Now()
	resp, err := send(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if err := rt.learnMembers(n, req, resp.Header); err != nil {
		return err
	}
	rt.table.update(n.region, n.url, func(e *endpoint) { e.protocol = protocol.Parse(resp.Header.Get(protocol.Header)) })
	if resp.StatusCode != http.StatusOK {
		return &notReadyError{resp.StatusCode, parseRejection(body).Error, resp.Header.Get(LoadHeader)}
	}
	if err != nil {
		return err
	}
	defer rt.cfg.Changed()
	observe := func(e *endpoint) { e.observe(time.Since(start), time.Now()); e.load = resp.Header.Get(LoadHeader) }
	if rt.table.update(n.region, n.url, observe) {
		rt.cfg.Logger.InfoContext(ctx, "region is live", "region", n.region)
		rt.gates.openAll() // The tours that closed them could not try this region.
	}
	return nil
}

// notReadyError is the response to a probe of a node that is not ready.
type notReadyError struct {
	status int
	reason string
	load   string // its LoadHeader, for the routes that it still serves
}

func (e *notReadyError) Error() string {
	return fmt.Sprintf("GET /ready returned %d: %.200s", e.status, e.reason)
}

// markDown takes a node out of use until a probe succeeds.
func (rt *Router) markDown(region, url string, why error) {
	defer rt.cfg.Changed()
	mark := func(e *endpoint) {
		e.live, e.err, e.load = false, why.Error(), ""
		response, ok := errors.AsType[*notReadyError](why)
		e.unready = ok && response.status == http.StatusServiceUnavailable && response.reason != "" // a load balancer gives no reason
		if ok && response.load != "" {
			e.load, e.measured = response.load, time.Now()
		}
	}
	if rt.table.update(region, url, mark) {
		rt.cfg.Logger.Warn("region is down", "region", region, "error", why)
	}
}
