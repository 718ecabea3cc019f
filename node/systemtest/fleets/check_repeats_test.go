package fleets

import "slices"

// checkRepeats checks how often the request and the webhook of one idempotency key were sent.
func (c *checker) checkRepeats(events []event) {
	story, runs := withoutAudit(events), ofKind(events, run)
	tries := ofKind(events, submit, resubmit, ordered, proxyGet, proxyPost)
	if len(tries) == 0 {
		return
	}
	if len(runs) > 2 {
		faults := c.faultsAt("", tries[0].at, runs[len(runs)-1].at)
		c.add(aboutJobs, "key-three-times", len(runs) <= 1+len(faults), story)
	}
	if slices.ContainsFunc(runs, func(e event) bool { return e.id != runs[0].id }) {
		excused := c.mayMissKey(tries) || c.mayMissKeyOfOtherRegion(tries)
		if c.strict { // only a direct attempt that was in flight repeats, because it begins before it has a copy
			inFlight := oneOf(tries[0].kind, proxyGet, proxyPost) && c.mayResend(runs[0], runs[1])
			excused = inFlight || c.outranItsRecord(tries, runs[0])
		}
		c.add(aboutJobs, "key-twice", excused || c.passedStalledNode(tries[0], runs), story)
	}
	if slices.ContainsFunc(runs, func(e event) bool { return c.shouldHaveYielded(e, events) }) {
		c.add(aboutJobs, "duplicate-resumed", false, story)
	}
	for _, kind := range []eventKind{run, webhook} {
		previous := make(map[string]event) // by job ID
		for _, e := range ofKind(events, kind) {
			if first, again := previous[e.id]; again {
				c.add(aboutJobs, string(kind)+"-twice", c.mayResend(first, e) || c.mayHaveStaleCopy(tries[0]), story)
			}
			previous[e.id] = e
		}
	}
}

func withoutAudit(events []event) []event {
	return filter(events, func(e event) bool { return e.kind != auditJob })
}

// mayMissKey reports whether a node may have accepted a key because it could reach neither the first job nor a record in Valkey.
// A direct attempt of /proxy leaves no such record.
func (c *checker) mayMissKey(tries []event) bool {
	first, end := tries[0], tries[len(tries)-1].end
	if oneOf(first.kind, proxyGet, proxyPost) {
		during := c.faultsAt("", first.at, end).atNodesOf(c.byKey[first.key])
		if regionOf(ofKind(c.byKey[first.key], run)[0].node) != first.key.region() { // no event names the owner that has redirected it
			during = append(during, c.faultsAt(first.key.region(), first.at, end)...)
		}
		redirected := first.kind == proxyGet && len(c.sizes) > 1 && during.include(egress) // its response was lost
		return redirected || during.include(absences...)
	}
	withoutValkey := !c.hasValkey() || c.faultsAt(first.key.region(), first.at-5, end).include(valkeyOutages...)
	since := c.faultsAt(first.key.region(), first.at, end)
	merging := c.provider == "gossip" && c.faultsAt(first.key.region(), first.at-mergeTime, end).include(partitions...)
	return withoutValkey && (since.include(absences...) || merging || c.stoppedWithoutAPeer(first.key.region(), since))
}

// passedStalledNode reports whether the first try of a GET to /proxy waited for a stalled disk when its retry ran.
// A request that is safe to repeat does not wait for a peer that cannot read its store.
func (c *checker) passedStalledNode(first event, runs []event) bool {
	last := runs[len(runs)-1]
	return first.kind == proxyGet && !first.ok() && c.faultsAt(last.node, first.at, runs[0].at).include(stall)
}

// mergeTime is how many seconds the sides of a gossip cluster may take to merge after a partition.
const mergeTime = 15

// stoppedWithoutAPeer reports whether overlapping stops may have left a node no peer to copy its finished jobs to.
func (c *checker) stoppedWithoutAPeer(region string, faults faultList) bool {
	stops := filter(faults, func(f *fault) bool { return oneOf(f.kind, restart, rolling, leave) })
	return len(stops) >= max(c.sizes[region], 2)
}

// shouldHaveYielded reports whether a node returned from a crash and ran its job, although a peer had meanwhile stored another job
// for the key, and no other fault kept the node from asking.
func (c *checker) shouldHaveYielded(r event, events []event) bool {
	return slices.ContainsFunc(c.faultsAt(r.node, 0, r.at), func(f *fault) bool {
		if !oneOf(f.kind, kill, power) || r.at < f.end-1 || !acceptedBy(r.id, r.node) || len(c.faultsAt(r.key.region(), f.at, r.at)) > 1 {
			return false
		}
		return slices.ContainsFunc(ofKind(events, submissions...), func(e event) bool { return e.ok() && e.id != r.id && e.end < f.end })
	})
}

// mayResend reports whether a fault kept the sender from recording the outcome of its first request.
func (c *checker) mayResend(first, second event) bool {
	unrecorded := c.faultsAt(first.node, first.at, first.end+0.3).include(stall) && c.faultsAt(first.node, first.at, second.at).include(crashes...)
	return unrecorded || c.wasNotCopied(first) || c.faultsAt(first.node, first.at-0.2, first.end+0.3).include(interruptions...)
}

// mayHaveStaleCopy reports whether replication may have restored an outdated copy of a job. That takes a node and its copies that
// fail together, or the takeover of a node that still runs.
func (c *checker) mayHaveStaleCopy(submission event) bool {
	region := submission.key.region()
	since := c.faultsAt(region, submission.at, c.healed)
	copyFailed := c.faultsAt(region, submission.at-5, c.healed).include(valkeyOutages...)
	if c.copies == atHolder { // any second fault may have been the holder's
		copyFailed = len(c.faultsAt(region, submission.at-settleTime, c.healed)) > 1 || !c.keepsAPeer(region)
	}
	failedTogether := since.include(crashes...) && copyFailed
	return c.replicated() && !c.strict && (failedTogether || since.long().include(freeze, unplug, isolate))
}

// checkPage checks one request to the site. Only a GET may be sent again, at most twice.
func (c *checker) checkPage(events []event) {
	workload := events[0].key.workload()
	if runs := len(ofKind(events, run)); runs > 1 {
		c.add(aboutJobs, workload+"-twice", workload == string(pageGet) && runs <= 3, events)
	}
	if slices.ContainsFunc(events, func(e event) bool { return e.ok() && e.text != e.key.result() }) {
		c.add(aboutJobs, "wrong-response", false, events)
	}
}
