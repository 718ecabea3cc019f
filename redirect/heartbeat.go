package redirect

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

const (
	// heartbeatTick is the resolution of the durations below.
	heartbeatTick = liveness.Tick
	// heartbeatInterval is the time between probes of a node in use: the preferred node of each region, and every node
	// with an open request. The other nodes wait for the poll, so the cost grows with the regions and not with the fleet.
	heartbeatInterval = 500 * time.Millisecond
	// recheckInterval is the time between probes of a node that is not live, and between tries of a first discovery.
	recheckInterval = 2 * time.Second
	// downAfter is how long a node may be silent, beyond its round trips, before it gets no new requests.
	downAfter = time.Second
	// lostAfter is how long a node may be silent before its open requests are aborted. That cannot be undone, so it
	// outlasts a brief outage and takes probes on two connections.
	lostAfter = 2 * probeTimeout
)

var errSilent = errors.New("the node does not respond")

// nodeAddr identifies a node of another region.
type nodeAddr struct{ region, url string }

// runHeartbeat probes the nodes that are due and acts on their silence, until ctx ends.
func (rt *Router) runHeartbeat(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for onTime := range liveness.Ticks(ctx) {
		due, silent := rt.table.tick(onTime)
		for _, n := range silent {
			rt.markDown(n.region, n.url, errSilent)
		}
		rt.table.abortRequests()
		for _, n := range due {
			probes.Go(func() { rt.backgroundProbe(ctx, n) })
		}
		rt.metrics.setRegions(rt.Status().Regions)
	}
}

// tick advances the nodes' timers. It returns the nodes that the caller must probe, and those that it must mark as down.
func (t *table) tick(onTime bool) (due, silent []nodeAddr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for region, nodes := range t.regions {
		if len(nodes) == 0 {
			continue
		}
		preferred := slices.MinFunc(nodes, comparePreference)
		for _, e := range nodes {
			e.advance(onTime)
		}
		// One late probe starts those of the whole region, so that its nodes are not found silent one after another.
		suspect := slices.ContainsFunc(nodes, func(e *endpoint) bool { return e.live && e.silence > 2*e.latency })
		for _, e := range nodes {
			if e.silent() && e.err != errSilent.Error() {
				silent = append(silent, nodeAddr{region, e.url})
			}
			if e.due(suspect || e == preferred) {
				e.probing, e.sinceProbe = true, 0
				due = append(due, nodeAddr{region, e.url})
			}
		}
	}
	return due, silent
}

func (e *endpoint) advance(onTime bool) {
	e.sinceProbe += heartbeatTick
	if onTime && (e.probing || e.silence > 0) {
		e.silence += heartbeatTick
	}
}

// silent reports whether the node's probes have gone unanswered for too long. A new TLS connection takes three round trips.
func (e *endpoint) silent() bool { return e.silence >= downAfter+3*e.latency }

// due reports whether the node needs a probe now.
func (e *endpoint) due(inUse bool) bool {
	switch {
	case e.probing:
		return false
	case e.live && inUse, len(e.requests) > 0:
		return e.sinceProbe >= heartbeatInterval
	default:
		return !e.live && !e.unlisted && e.sinceProbe >= recheckInterval
	}
}

// startProbes returns the nodes without a probe in flight, which the caller must probe.
func (t *table) startProbes() (due []nodeAddr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for region, nodes := range t.regions {
		for _, e := range nodes {
			if !e.probing && (!e.hidden || e.sinceProbe >= recheckInterval) {
				e.probing, e.sinceProbe = true, 0
				due = append(due, nodeAddr{region, e.url})
			}
		}
	}
	return due
}
