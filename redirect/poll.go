package redirect

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// probeTimeout bounds a background probe, and a call of the provider.
	probeTimeout = 5 * time.Second
	// recheckInterval is the pause between probes of a node that is not live, and between tries of a first discovery.
	recheckInterval = 2 * time.Second
	// maxErrorBody is how much of a response is read when it is not relayed.
	maxErrorBody = 4 << 10
)

// Run discovers and probes the regions until ctx ends. It must be called once, and returns nil.
func (rt *Router) Run(ctx context.Context) error {
	defer rt.closeIdle()
	defer rt.metrics.setRegions(nil)
	firstRound := sync.OnceFunc(func() { close(rt.probed) })
	var nextPoll time.Time
	for discovered := false; ; {
		poll := !discovered || !time.Now().Before(nextPoll)
		if poll {
			nextPoll = time.Now().Add(rt.cfg.PollInterval)
			discovered = rt.discover(ctx) || discovered
		}
		rt.probeAll(ctx, poll)
		rt.metrics.setRegions(rt.Status().Regions)
		firstRound()
		if !ctxtime.Sleep(ctx, min(recheckInterval, rt.cfg.PollInterval)) {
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
		rt.table.replace(list, rt.cfg.Self)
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

// probeAll probes, in parallel, the nodes that are not live, or all nodes.
func (rt *Router) probeAll(ctx context.Context, all bool) {
	var probes sync.WaitGroup
	for region, nodes := range rt.table.snapshot() {
		for _, e := range nodes {
			if all || !e.live {
				probes.Go(func() { rt.probe(ctx, region, e.url, probeTimeout) })
			}
		}
	}
	probes.Wait()
}

// probe measures the round trip of GET /ready, records the result, and reports whether the node is ready.
func (rt *Router) probe(ctx context.Context, region, url string, timeout time.Duration) bool {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	if err := rt.ready(bounded, url); err != nil {
		if ctx.Err() == nil {
			rt.markDown(region, url, err)
		}
		return false
	}
	if rt.table.update(region, url, func(e *endpoint) { e.observe(time.Since(start), time.Now()) }) {
		rt.cfg.Logger.InfoContext(ctx, "region is live", "region", region)
		rt.gates.openAll() // The tours that closed them could not try this region.
	}
	return true
}

// ready requests GET /ready. The request is signed, so a node with another peer secret fails the probe.
func (rt *Router) ready(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/ready", http.NoBody)
	if err != nil {
		return err
	}
	rt.cfg.Seal.Sign(req, "", nil)
	resp, err := rt.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /ready returned %d: %.200s", resp.StatusCode, parseRejection(body).Error)
	}
	return err
}

// markDown takes a node out of use until a probe succeeds.
func (rt *Router) markDown(region, url string, why error) {
	if rt.table.update(region, url, func(e *endpoint) { e.live, e.err = false, why.Error() }) {
		rt.cfg.Logger.Warn("region is down", "region", region, "error", why)
	}
}
