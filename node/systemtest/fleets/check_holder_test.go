package fleets

import (
	"cmp"
	"slices"
	"strings"
)

// settleTime is how many seconds after a fault the next one counts as separate. All data has a copy again by then.
const settleTime = 30

// beyondOneMachine holds the faults for which a holder promises less: partitions, and the loss of a Valkey or a region.
var beyondOneMachine = slices.Concat(partitions, []faultKind{sever, valkeyCut, valkeyEmpty, lose, cutOff})

// preventedByHolder holds the harms that nothing excuses in a run that survivesEachFault.
var preventedByHolder = []string{
	"never-ran", "no-webhook", "job-denied", "no-result", "out-of-order", "cancellation-undone",
	"after-early", "member-unlisted",
	"append-lost", "append-reordered", "result-lost", "replay-differs", "command-twice-or-late", "command-unanswered",
}

// survivesEachFault reports whether the fleet has holders, and has had one fault at a time that is no partition.
func (p *plan) survivesEachFault() bool {
	faults := filter(p.faults, func(f *fault) bool { return !f.skipped })
	slices.SortFunc(faults, func(a, b *fault) int { return cmp.Compare(a.at, b.at) })
	for i, f := range faults {
		switch {
		case slices.Contains(beyondOneMachine, f.kind), !p.keepsAPeer(regionOf(f.place)):
			return false
		case f.kind == drain && p.hasValkey(): // the transcripts stay in the region's own Valkey
			return false
		case i > 0 && f.at < faults[i-1].end+settleTime:
			return false
		}
	}
	return p.copies == atHolder
}

// keepsAPeer reports whether a region has had two nodes or more at the start of each of its faults.
func (p *plan) keepsAPeer(region string) bool { return p.fewestNodes(region) >= 2 }

// fewestNodes returns the smallest size of a region at the start of any of its faults, without the nodes that join.
func (p *plan) fewestNodes(region string) int {
	faults := filter(p.faults, func(f *fault) bool { return !f.skipped && f.touches(region) })
	fewest := p.sizes[region]
	for _, f := range faults {
		gone := filter(faults, func(o *fault) bool { return o.at < f.at && oneOf(o.kind, leave, destroy) })
		fewest = min(fewest, p.sizes[region]-len(gone))
	}
	return fewest
}

// checkLostMachines checks that a majority takes a node over by itself, and that the fleet reports no false loss.
func (c *checker) checkLostMachines() {
	for _, e := range ofKind(c.history, takeOverNode) {
		c.add(aboutJobs, "no-automatic-takeover", !c.strict || c.fewestNodes(regionOf(e.node)) < 3, e)
	}
	for _, e := range ofKind(c.history, fleetFault) {
		if strings.Contains(e.text, "has returned with another disk") {
			c.add(aboutCommands, "loss-reported", !c.strict && c.faultsAt("", 0, c.healed).include(diskLosses...), e)
		}
	}
}
