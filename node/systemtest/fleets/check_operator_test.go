package fleets

import "slices"

// inTransit is how many seconds a request may take from its node to a backend.
const inTransit = 0.3

// checkCommands checks that each of the operator's commands that has succeeded holds, and that all succeed once the fleet has recovered.
func (c *checker) checkCommands(commands []event) {
	for i, e := range commands {
		switch {
		case !e.ok() && e.at > c.healed+calm:
			c.add(aboutService, "no-recovery-"+string(e.kind), e.id == inFleet && c.faultsAt("", 0, e.at).include(lose, drain), e)
		case !e.ok():
		case e.kind == cancelFilter:
			c.checkFilter(e)
		case e.kind == pause && i+1 < len(commands):
			c.checkPause(e, commands[i+1], commands[:i])
		}
	}
}

// acceptance returns the acknowledgement of the job of a run, or false if its client got none.
func (c *checker) acceptance(r event) (event, bool) {
	acks := filter(ofKind(c.byKey[r.key], submit), func(e event) bool { return e.ok() && e.id == r.id })
	if acks == nil {
		return event{}, false
	}
	return acks[0], true
}

// acceptedIn reports whether a node of a region has created a job's ID.
func (c *checker) acceptedIn(id, region string) bool {
	for i := range c.sizes[region] + len(c.newNodes(region)) {
		if acceptedBy(id, nodeName(region, i)) {
			return true
		}
	}
	return false
}

func (c *checker) checkFilter(command event) {
	for _, r := range c.runsOf(command.key.region(), filteredJobs) {
		ack, ok := c.acceptance(r)
		if ok && ack.end < command.at && r.at > command.end+inTransit && c.acceptedIn(r.id, regionOf(command.node)) {
			excused := c.wasHeldInNetwork(r) || c.missedByTakeover(ack, command, r) || c.startedBlind(command.node, command.at)
			c.add(aboutCommands, "ran-after-filter", excused, command, ack, r)
		}
	}
}

// missedByTakeover reports whether a node accepted a job while it was cut off from its peers and Valkey, was taken
// over before a command, and has run or shown the job before its return. No other node can know of such a job.
func (c *checker) missedByTakeover(ack, command, r event) bool {
	return c.replicated() && slices.ContainsFunc(c.faultsAt(ack.node, ack.at, ack.end), func(f *fault) bool {
		return f.kind == isolate && command.at > f.at+takeoverTime && r.at < f.end
	})
}

func (c *checker) checkPause(command, end event, earlier []event) {
	// A resume without a response may reach its node only after the next pause.
	lateResume := slices.ContainsFunc(earlier, func(e event) bool {
		return e.kind == resume && e.status == 0 && c.faultsAt(e.node, command.at, command.at).include(freeze, unplug)
	})
	region := regionOf(command.node)
	for _, r := range c.runsOf(command.key.region(), pausedJobs) {
		covered := command.id == inFleet || regionOf(r.node) == region || c.acceptedIn(r.id, region)
		if covered && r.at > command.end+inTransit && r.at < end.at {
			excused := lateResume || c.wasHeldInNetwork(r) || c.startedBlind(r.node, r.at)
			c.add(aboutCommands, "ran-while-paused", excused, command, r)
		}
	}
}

// startedBlind reports whether a node has started on an empty disk, and all its peers have been absent from then until
// a time, or have lost their disks too. Nothing can have told it of them, or of a pause.
func (c *checker) startedBlind(node string, until float64) bool {
	return slices.ContainsFunc(c.faultsAt(node, 0, until), func(f *fault) bool {
		absent := filter(c.faultsAt(regionOf(node), f.end, f.end), func(o *fault) bool {
			return o.place != node && slices.Contains(absences, o.kind) && (o.end >= until || slices.Contains(diskLosses, o.kind))
		})
		alone := len(absent) >= max(c.sizes[regionOf(node)]-1, 1)
		return oneOf(f.kind, wipe, replace) && f.end <= until && alone
	})
}

// wasHeldInNetwork reports whether a request has arrived just as its node's network returned, so that it may have been sent long before.
func (c *checker) wasHeldInNetwork(r event) bool {
	const arrival = 0.01 // seconds
	return c.faultsAt(r.node, r.at-arrival, r.at).include(unplug, freeze)
}
