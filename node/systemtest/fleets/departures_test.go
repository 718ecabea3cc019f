package fleets

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The faults after which a region's jobs and clients must move to another. A plan has at most one, in its last region.
const (
	lose   faultKind = "lose"    // its machines are off for good
	cutOff faultKind = "cut-off" // it reaches only the backends, until its jobs have been taken
	drain  faultKind = "drain"   // it is drained, and then stopped for good
)

var departures = []faultKind{lose, cutOff, drain}

// Seconds from the start of a departure.
const (
	takeoverTime  = 60 // until the region's jobs can be taken
	failoverLimit = 90 // until they must have ended
)

func drawsDeparture(seed uint64) bool { return seed%8 == 0 }

func drawRegionalFleet(r *rand.Rand) string {
	membership := pick(r, "static", "gossip", "gossip", "valkey") +
		pick(r, "", "", "+off", "+copies", "+failover", "+failover", "+failover")
	return fmt.Sprint(membership, " ", pick(r, "2,2,2", "1,2,2", "1,2,1", "1,1,3"), " ", pick(r, "auto", "fixed", "spill"))
}

// drawDeparture draws one departure, and sometimes a fault of a node that takes the jobs, or of one that is drained.
func (p *plan) drawDeparture(r *rand.Rand) string {
	kind := pick(r, p.possibleDepartures()...)
	line := fmt.Sprintf("%s %s %.1f %d", kind, p.lastRegion(), 15+r.Float64(), pick(r, 3, 20, 100))
	if r.IntN(3) == 0 {
		line += fmt.Sprintf("; %s %s %.1f 3", pick(r, kill, restart), nodeName(p.refuge(), 0), pick(r, 15.0, 40, 76)+2*r.Float64())
	} else if kind == drain && p.sizes[p.lastRegion()] > 1 {
		line += fmt.Sprintf("; %s %s %.1f %d", p.drawNewID(r, kill), nodeName(p.lastRegion(), 0), 5+10*r.Float64(), pick(r, 3, 40))
	}
	return line
}

func (p *plan) possibleDepartures() []faultKind {
	switch {
	case p.failover && len(p.regions) > 2:
		return departures
	case len(p.regions) > 1:
		return []faultKind{drain}
	}
	return nil
}

func (p *plan) lastRegion() string { return p.regions[len(p.regions)-1] }

// refuge returns the region that is nearest to the last one.
func (p *plan) refuge() string { return p.regions[len(p.regions)-2] }

// departure returns the plan's departure, or nil.
func (p *plan) departure() *fault {
	if i := slices.IndexFunc(p.faults, func(f *fault) bool { return oneOf(f.kind, departures...) }); i >= 0 {
		return p.faults[i]
	}
	return nil
}

func (p *plan) departs(region string) bool { return p.departure() != nil && region == p.lastRegion() }

// depart plays a departure.
func (w *world) depart(f *fault) {
	w.departed.Store(true)
	switch f.kind {
	case lose:
		for _, m := range w.running(f.place) {
			m.up.Store(false)
			w.traceLog(m)
			m.Kill(nodetest.PowerCut)
		}
		sleep(failoverLimit)
	case cutOff:
		w.setActive(f, true)
		sleep(max(f.lasts, failoverLimit))
		w.setActive(f, false)
		sleep(10) // until the clients' load balancer sees it again
		w.departed.Store(false)
	default:
		w.drainRegion(f)
		sleep(min(f.lasts, 20))
		var stops sync.WaitGroup
		for _, m := range w.running(f.place) {
			m.up.Store(false)
			stops.Go(func() { w.stop(m) })
		}
		stops.Wait()
		if w.hasValkey() && !w.failover {
			w.recordLost(w.valkey.messages(f.place))
		}
	}
}

// drainRegion does what aquifer regions drain --wait does.
func (w *world) drainRegion(f *fault) {
	for ; w.now() < f.at+failoverLimit; sleep(1) {
		e := w.record(w.roundTrip(w.members[0], request{kind: drainRequest, method: "POST", path: "/regions/" + f.place + "/drain"}))
		var progress struct{ Done bool }
		if e.ok() && json.Unmarshal([]byte(e.text), &progress) == nil && progress.Done {
			w.record(event{kind: drained, at: w.now()})
			return
		}
	}
}

// servingRegion returns the region that a region's clients reach.
func (w *world) servingRegion(home string) string {
	if !w.departed.Load() || !w.departs(home) {
		return home
	}
	if w.departure().kind != cutOff && slices.ContainsFunc(w.membersAt(home), func(m *member) bool { return m.ready.Load() }) {
		return home
	}
	return w.refuge()
}
