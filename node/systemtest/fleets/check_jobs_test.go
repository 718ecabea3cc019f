package fleets

import (
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func acceptedBy(jobID, node string) bool {
	id, err := job.ParseID(jobID)
	return err == nil && id.NodeTag() == job.TagOf(node)
}

// checkJob checks that an acknowledged job ran on time, sent its webhook, and can be found with its result.
func (c *checker) checkJob(events []event) {
	tries, runs, story := ofKind(events, submissions...), ofKind(events, run), withoutAudit(events)
	acks := filter(tries, event.ok)
	if len(acks) == 0 {
		return
	}
	sent, workload := tries[0].at, tries[0].key.workload()
	mayBeLost := c.mayBeLost(tries[0])
	mayBeCancelled := oneOf(workload, cancelledJobs, filteredJobs)
	switch {
	case !mayBeCancelled && len(runs) == 0:
		c.add(aboutJobs, "never-ran", mayBeLost, story)
	case workload != meteredJobs && len(ofKind(events, webhook)) == 0:
		c.add(aboutJobs, "no-webhook", mayBeLost, story)
	case workload == delayedJobs && runs[0].at < sent+jobDelay-0.01:
		c.add(aboutJobs, "early", false, story)
	case workload == plainJobs && sent > c.healed+calm && runs[0].at > sent+4:
		c.add(aboutService, "no-recovery-start", false, story)
	}
	if denied := filter(events, func(e event) bool { return e.status == http.StatusNotFound }); denied != nil {
		c.add(aboutJobs, "job-denied", mayBeLost, acks[0], denied[0])
	}
	for _, e := range ofKind(events, auditJob) {
		if failed := e.text == "failed"; e.text != "completed" && (!failed || !mayBeCancelled) {
			c.add(aboutJobs, "no-result", mayBeLost, e, story)
			break
		}
	}
	c.checkFinality(filter(events, func(e event) bool { return e.id == acks[0].id }), tries[0])
}

// mayBeLost reports whether a job may have lost its disk while it had no copy.
func (c *checker) mayBeLost(submission event) bool {
	since := c.faultsAt(submission.key.region(), submission.at, c.healed)
	return since.include(diskLosses...) && c.mayHaveStaleCopy(submission)
}

// checkFinality checks that the events of one job ID undo neither its cancellation nor its final state.
func (c *checker) checkFinality(events []event, submission event) {
	region, stale := submission.key.region(), c.mayHaveStaleCopy(submission)
	for _, cancelled := range filter(ofKind(events, cancelJob), event.ok) {
		undoes := func(e event) bool {
			lostOutcome := e.at < cancelled.at && c.wasNotCopied(e) // the cancellation has stopped the repeat
			return e.kind == run && e.at > cancelled.end+0.3 || e.text == "completed" && !lostOutcome
		}
		if slices.ContainsFunc(events, undoes) {
			heldInNetwork := c.faultsAt(region, submission.at, cancelled.end).include(unplug)
			c.add(aboutJobs, "cancellation-undone", stale || heldInNetwork, withoutAudit(events))
		}
	}
	i := slices.IndexFunc(events, func(e event) bool { return oneOf(e.text, "completed", "failed") })
	if i < 0 {
		return
	}
	final := events[i]
	if later := filter(events, func(e event) bool { return e.ok() && e.at > final.end && e.text != final.text }); later != nil {
		unsynced := c.faultsAt(region, final.at, final.end+0.2).include(powerCuts...) || c.wasNotCopied(final)
		fromCopy := !slices.ContainsFunc(later, func(e event) bool { return !c.mayReadOlderCopy(e, final) })
		c.add(aboutJobs, "state-backwards", stale || unsynced || fromCopy, final, later[0])
	}
}

// mayReadOlderCopy reports whether a client may have got a job's status from its copy, while the job's node could not update that.
func (c *checker) mayReadOlderCopy(e, final event) bool {
	const reconnect = 3 // seconds
	cutOff := func(f *fault) bool { return oneOf(f.kind, isolate, unplug) && f.at <= final.end+0.2 }
	frozenHolder := c.copies == atHolder && c.faultsAt(e.node, final.at, final.end+0.2).include(freeze) &&
		c.faultsAt(e.node, e.at-reconnect, e.end).include(freeze)
	return c.replicated() && e.text == "queued" && e.node != final.node &&
		(frozenHolder || slices.ContainsFunc(c.faultsAt(final.node, e.at-reconnect, e.end), cutOff))
}

func (c *checker) runsOf(region, workload string) []event {
	return filter(c.history, func(e event) bool { return e.kind == run && e.key.region() == region && e.key.workload() == workload })
}

// checkOrder checks that the jobs of each order key ran in order, and one at a time.
func (c *checker) checkOrder(region string) {
	for _, orderKey := range orderKeys {
		for runs := c.withoutLostOutcomes(c.runsOf(region, orderKey)); len(runs) > 1; runs = runs[1:] {
			a, b := runs[0], runs[1]
			if b.key == a.key || b.key.number() > a.key.number() && b.at >= a.end {
				continue
			}
			c.add(aboutJobs, "out-of-order", c.mayReorder(a, b), a, b)
		}
	}
}

// mayReorder reports whether a node of two runs was given up or cut off, or Valkey lost its data, while one of their jobs was unfinished.
func (c *checker) mayReorder(a, b event) bool {
	story := ofKind(slices.Concat(c.byKey[a.key], c.byKey[b.key]), ordered, run)
	from := min(c.byKey[a.key][0].at, c.byKey[b.key][0].at) - mergeTime
	during := c.faultsAt(a.key.region(), from, b.at).atNodesOf(story)
	givenUp := c.copies != inValkey && during.long().include(kill, power, restart, leave)
	lostCopy := c.copies == atHolder && during.include(crashes...) && c.mayHaveStaleCopy(c.byKey[a.key][0])
	return givenUp || lostCopy || during.include(partitions...) || during.include(valkeyEmpty)
}

// coversAStart reports whether a node started during a partition. It may then have found no peers, and used the whole of each limit.
func (c *checker) coversAStart(f *fault) bool {
	return slices.Contains(partitions, f.kind) && c.faultsAt(regionOf(f.place), f.at, f.end).include(kill, power, wipe, replace, restart, rolling, join)
}

// checkSharedLimit checks the busiest second, and that the last burst was about as quick as the limit allows.
func (c *checker) checkSharedLimit(region string) {
	runs := filter(c.history, func(e event) bool {
		return e.kind == run && regionOf(e.node) == region && e.key.workload() == meteredJobs
	})
	peak, at := 0, 0.0
	for i, first := range runs {
		if n := len(filter(runs[i:], func(e event) bool { return e.at < first.at+1 })); n > peak {
			peak, at = n, first.at
		}
	}
	if nodes := c.sizes[region] + len(c.joins(region)); peak > sharedRPS+nodes {
		recent := c.faultsAt(region, at-15, at+1)
		countsDiffer := recent.include(partitions...) || recent.include(join, leave, restart, rolling, slow)
		heldInNetwork := c.faultsAt(region, at-1, at+1).include(unplug, freeze) // a frozen node's timers still fire in nodetest
		startedAlone := c.provider == "gossip" && slices.ContainsFunc(recent, c.coversAStart)
		excused := countsDiffer && peak <= sharedRPS*3/2+nodes || startedAlone && peak <= 2*sharedRPS+nodes || heldInNetwork
		c.add(aboutJobs, "over-limit", excused, region, peak, "in the second after", at)
	}
	if len(runs) < burstSize || runs[len(runs)-1].at < c.healed { // its clients have left
		return
	}
	if took := runs[len(runs)-1].at - runs[len(runs)-burstSize].at; took > float64(len(c.sizes)+1)*burstSize/sharedRPS {
		c.add(aboutService, "no-recovery-rate", false, region, "the last burst took", took)
	}
}
