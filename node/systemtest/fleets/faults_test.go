package fleets

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

type faultKind string

// The faults of a node.
const (
	kill    faultKind = "kill"
	power   faultKind = "power"   // its machine is off, for at least bootTime
	wipe    faultKind = "wipe"    // it is killed and loses its disk
	replace faultKind = "replace" // its machine is off, and a new one starts with its ID and an empty disk
	destroy faultKind = "destroy" // its machine is off for good
	restart faultKind = "restart"
	leave   faultKind = "leave" // it stops, and returns only if it has kept work
	reload  faultKind = "reload"
	freeze  faultKind = "freeze"  // its process is suspended
	unplug  faultKind = "unplug"  // it reaches nothing
	isolate faultKind = "isolate" // it reaches no peer and no Valkey
	oneWay  faultKind = "oneway"  // no peer can call it
	slow    faultKind = "slow"    // its links have latency
	egress  faultKind = "egress"  // it cannot connect to any backend
	full    faultKind = "full"    // its disk is full
	stall   faultKind = "stall"   // its disk does not sync
)

// The faults of a region.
const (
	rolling      faultKind = "rolling"
	join         faultKind = "join"
	backendsDown faultKind = "backends" // its site and its service respond with 503
	sever        faultKind = "sever"    // it reaches no other region
	valkeyCut    faultKind = "valkey-cut"
	valkeyEmpty  faultKind = "valkey-empty" // its Valkey restarts without data
)

const bootTime = 30

// leastLength returns how many seconds a fault takes at least.
func leastLength(kind faultKind, lasts float64) float64 {
	switch kind {
	case power, replace:
		return max(lasts, bootTime)
	case destroy:
		return failoverLimit
	}
	return lasts
}

// fault is one entry of a timetable.
type fault struct {
	kind      faultKind
	place     string // a node or a region
	at, lasts float64
	newID     bool   // see newIDSuffix
	successor string // the node with that ID

	end     float64 // when it was really over
	skipped bool    // its node was already down
}

// touches reports whether the fault is in, at or around a place. The place "" is the whole fleet.
func (f *fault) touches(place string) bool {
	return oneOf(place, f.place, regionOf(f.place), f.successor, "") || regionOf(place) == f.place
}

// inject plays one fault from its beginning to its end.
func (w *world) inject(f *fault) {
	w.sleepUntil(f.at)
	if region, ok := strings.CutSuffix(f.place, ownerSuffix); ok {
		f.place = w.siteOwner(region)
	}
	switch m := w.membersAt(f.place)[0]; f.kind {
	case kill, power, wipe, replace, destroy, restart, leave, freeze:
		f.skipped = !w.takeDown(m, f)
	case lose, cutOff, drain:
		w.depart(f)
	case rolling:
		w.restartInTurn(f.place, min(f.lasts, 3))
	case join:
		// Otherwise the node would found a cluster of its own, as in a partition.
		for limit := w.now() + 120; w.now() < limit && w.running(m.region()) == nil; {
			sleep(1)
		}
		w.start(m)
	case reload:
		w.writeConfig(m.region(), 101+int(f.at))
		w.roundTrip(m, request{method: "POST", path: "/fleet/reload", timeout: 30})
	case valkeyEmpty:
		w.recordLost(w.valkey.restart(w.fleet.Net, f.place, min(f.lasts, 8)))
	default:
		w.setActive(f, true)
		sleep(f.lasts)
		w.setActive(f, false)
	}
	f.end = w.now()
}

// siteOwner returns the node that last sent a page to the region's site. With a fixed limit, that node owns the route.
func (w *world) siteOwner(region string) string {
	for _, e := range slices.Backward(ofKind(w.events(), run)) {
		if regionOf(e.node) == region && e.key.workload() == string(pageGet) {
			return e.node
		}
	}
	return nodeName(region, 0)
}

// takeDown takes a node down for a while. It returns false if the node is down already.
func (w *world) takeDown(m *member, f *fault) bool {
	kind, down := f.kind, f.lasts
	if !m.up.CompareAndSwap(true, false) {
		return false
	}
	switch kind {
	case freeze:
		m.Freeze()
		sleep(down)
		m.Thaw()
		m.up.Store(true)
		return true
	case power, replace, destroy:
		w.traceLog(m)
		m.Kill(nodetest.PowerCut)
		sleep(leastLength(kind, down))
		w.resetConnections(m)
	case kill, wipe:
		w.traceLog(m)
		m.Kill(nodetest.ProcessDeathWithFIN)
		sleep(down)
	default:
		if empty := w.stop(m); empty && kind == leave && w.running(m.region()) != nil {
			return true
		}
		sleep(down)
	}
	if kind == destroy {
		w.giveUp(m)
		return true
	}
	if oneOf(kind, wipe, replace) {
		w.mu.Lock()
		m.Disk = nodetest.NewDisk()
		w.mu.Unlock()
	}
	if f.newID {
		w.passVolume(m, w.membersAt(f.successor)[0])
	} else {
		w.start(m)
	}
	return true
}

// giveUp forgets a node that is gone, as the manual says. If its jobs still wait, the operator first takes them over.
func (w *world) giveUp(gone *member) {
	for limit := w.now() + 120; w.now() < limit; sleep(5) {
		for _, m := range w.running(gone.region()) {
			for _, command := range []eventKind{forgetNode, takeOverNode} {
				path := "/cluster/" + string(command) + "/" + gone.Name
				e := w.record(w.roundTrip(m, request{kind: command, method: "POST", path: path}))
				if e.ok() && command == forgetNode {
					return
				}
			}
		}
	}
}

// passVolume starts a node on the volume of another, and waits until it has inherited the jobs. If it cannot tell
// that it is no clone, the operator adopts them, as the manual says.
func (w *world) passVolume(old, successor *member) {
	w.mu.Lock()
	old.Disk, successor.Disk = successor.Disk, old.Disk
	w.mu.Unlock()
	w.applyFaults()
	w.start(successor)
	for began := w.now(); w.now() < began+300 && !strings.Contains(w.probe(successor, "/metrics").text, "\naquifer_held_jobs 0"); sleep(2) {
		if w.now() > began+90 {
			w.roundTrip(successor, request{method: "POST", path: "/cluster/held/adopt"})
		}
	}
}

func (w *world) restartInTurn(region string, down float64) {
	for _, m := range w.running(region) {
		w.takeDown(m, &fault{kind: restart, lasts: down})
		for limit := w.now() + 120; w.now() < limit && !w.probe(m, "/ready").ok(); {
			sleep(1)
		}
	}
}

func (w *world) setActive(f *fault, active bool) {
	w.mu.Lock()
	w.active = filter(w.active, func(other *fault) bool { return other != f })
	if active {
		w.active = append(w.active, f)
	}
	w.mu.Unlock()
	w.applyFaults()
}

// has reports whether a node has an active fault of one of the kinds. The caller holds w.mu.
func (w *world) has(node string, kinds ...faultKind) bool {
	return slices.ContainsFunc(w.active, func(f *fault) bool { return f.touches(node) && slices.Contains(kinds, f.kind) })
}

// applyFaults derives the state of the disks and the network from the active faults, which may overlap.
func (w *world) applyFaults() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fleet.Gossip.Heal()
	for _, m := range w.members {
		size := int64(nodetest.DiskSize)
		if w.has(m.Name, full) {
			size = m.Disk.Used()
		}
		m.Disk.Resize(size)
		m.Disk.Stick(w.has(m.Name, stall))
		w.setPaths(m)
	}
}
