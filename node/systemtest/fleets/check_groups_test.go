package fleets

import (
	"maps"
	"slices"
	"strings"
)

// releaseLimit is how many seconds a job may take to start after its group has ended, in a fleet without a fault.
const releaseLimit = 4

// checkAfter checks that each run of a job after a group began once all members had ended, and got each one's result
// once. checkJob checks that it ran at all.
func (c *checker) checkAfter(events []event) {
	tries, runs := ofKind(events, submit), ofKind(events, run)
	if tries == nil || runs == nil {
		return
	}
	accepted := tries[len(tries)-1]
	due := max(c.healed+calm, accepted.end)
	for _, member := range c.membersOf(runs[0].key.stage().previous()) {
		story := ofKind(c.byKey[member], submit, run)
		memberRuns := ofKind(story, run)
		for _, r := range runs {
			ended := slices.ContainsFunc(memberRuns, func(m event) bool { return m.end <= r.at+0.001 })
			listed := len(filter(strings.Fields(r.text), func(k string) bool { return k == string(member) }))
			hasTwoJobs := slices.ContainsFunc(memberRuns, func(m event) bool { return m.id != memberRuns[0].id })
			switch {
			case !ended:
				c.add(aboutJobs, "after-early", c.mayMissMember(story, accepted, r), tries, r, story)
			case listed == 0:
				c.add(aboutJobs, "member-unlisted", c.mayMissMember(story, accepted, r), tries, r, story)
			case listed > 1 && !hasTwoJobs: // checkRepeats judges a key with two jobs
				c.add(aboutJobs, "member-listed-twice", false, r, story)
			}
		}
		for _, m := range memberRuns {
			due = max(due, m.end)
		}
	}
	if runs[0].at > due+releaseLimit {
		c.add(aboutService, "no-recovery-after", false, "due at", due, tries, runs[0])
	}
}

// membersOf returns the keys of the jobs that clients have sent for a stage.
func (c *checker) membersOf(s stage) []key {
	return filter(slices.Sorted(maps.Keys(c.byKey)), func(k key) bool {
		return oneOf(k.workload(), memberJobs, afterJobs) && k.stage() == s
	})
}

// mayMissMember reports whether a run of a job after a group may lack a member, because that was lost with its disk, or
// because no search can have seen it: it was in another region, and silent from the job's acceptance until the run.
func (c *checker) mayMissMember(story []event, accepted, r event) bool {
	acceptedAt := story[max(slices.IndexFunc(story, event.ok), 0)].node // a takeover may have run it elsewhere
	there := regionOf(acceptedAt)
	silences := func(f *fault) bool {
		switch {
		case f.at > accepted.end, there == regionOf(r.node):
			return false
		case oneOf(f.kind, sever, cutOff, lose):
			return f.touches(there) || f.touches(r.node)
		case slices.Contains(partitions, f.kind):
			return f.touches(r.node) || f.touches(acceptedAt)
		}
		// A node that has acknowledged the member after its return is not silent.
		stops := slices.Contains(crashes, f.kind) || oneOf(f.kind, restart, rolling)
		acceptedBefore := slices.ContainsFunc(story, func(e event) bool { return e.ok() && e.at < f.at })
		return stops && acceptedBefore && f.touches(there) && c.sizes[there] == 1
	}
	return c.mayBeLost(story[0]) || slices.ContainsFunc(c.faultsAt("", r.at-noticeLimit, r.at), silences)
}
