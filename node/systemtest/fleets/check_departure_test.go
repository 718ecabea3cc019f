package fleets

import "slices"

// checkDeparture checks that the earlier jobs of a departed region ended in time, and that a drained one did nothing more.
func (c *checker) checkDeparture() {
	f := c.departure()
	if f == nil {
		return
	}
	for _, ack := range ofKind(c.history, submit, ordered) {
		ends := ofKind(c.byKey[ack.key], run, webhook)
		limit := f.at + failoverLimit + c.waitInOrder(ack, f)
		if ack.ok() && !oneOf(ack.key.workload(), pausedJobs, backlogJobs) && ack.end < f.at && ends != nil && ends[len(ends)-1].at > limit {
			c.add(aboutJobs, "late-failover", false, ack, ends)
		}
	}
	if f.kind != drain {
		return
	}
	done := ofKind(c.history, drained)
	if done == nil {
		requests := ofKind(c.history, drainRequest)
		c.add(aboutJobs, "drain-unfinished", false, requests[max(len(requests)-1, 0):])
		return
	}
	for _, dead := range c.faultsAt("", done[0].at, done[0].at) {
		if dead.kind == kill && dead.touches(f.place) && dead.at < f.at && done[0].at < dead.at+dead.lasts && !c.replicated() {
			c.add(aboutCommands, "drained-beside-a-dead-node", false, done[0], dead.place)
		}
	}
	for _, e := range ofKind(c.history, run, webhook) {
		if isPage := oneOf(eventKind(e.key.workload()), pageGet, pagePost); !isPage && f.touches(e.node) && e.at > done[0].at {
			c.add(aboutCommands, "sent-after-drain", false, done[0], e)
		}
	}
}

// waitInOrder returns for how many seconds the earlier jobs of an order key have run since a departure.
func (c *checker) waitInOrder(ack event, f *fault) (seconds float64) {
	for _, r := range c.runsOf(ack.key.region(), ack.key.workload()) {
		if ack.kind == ordered && r.key.number() < ack.key.number() && r.at > f.at {
			seconds += r.end - r.at
		}
	}
	return seconds
}

// wasNotCopied reports whether the node of e was lost or cut off before it could copy the outcome, and before its jobs could be taken.
func (c *checker) wasNotCopied(e event) bool {
	f := c.departure()
	return f != nil && f.kind != drain && f.touches(e.node) && e.end+0.3 > f.at && e.at < f.at+takeoverTime
}

// mayMissKeyOfOtherRegion reports whether an idempotency key may have reached a second region before any record of its job did.
func (c *checker) mayMissKeyOfOtherRegion(tries []event) bool {
	first := tries[0]
	moved := filter(tries, func(e event) bool { return regionOf(e.node) != regionOf(first.node) })
	if moved == nil {
		return false
	}
	if c.failover {
		return c.wasNotCopied(first)
	}
	done := ofKind(c.history, drained)
	return len(done) == 0 || moved[0].at < done[0].at
}

// outranItsRecord reports whether a try reached another region before the record of the key's first job could.
func (c *checker) outranItsRecord(tries []event, first event) bool {
	const recordDelay = 1.5 // seconds
	return slices.ContainsFunc(tries, func(e event) bool {
		return regionOf(e.node) != regionOf(tries[0].node) && e.at < min(tries[0].end, first.at)+recordDelay
	})
}

// withoutLostOutcomes removes the runs that another region had to repeat.
func (c *checker) withoutLostOutcomes(runs []event) []event {
	return filter(runs, func(e event) bool {
		return !c.wasNotCopied(e) || !slices.ContainsFunc(runs, func(again event) bool { return again.key == e.key && again.at > e.at })
	})
}
