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
	due := max(c.healed+calm, tries[len(tries)-1].end)
	for _, member := range c.membersOf(runs[0].key.stage().previous()) {
		story := ofKind(c.byKey[member], submit, run)
		memberRuns := ofKind(story, run)
		for _, r := range runs {
			ended := slices.ContainsFunc(memberRuns, func(m event) bool { return m.end <= r.at+0.001 })
			listed := len(filter(strings.Fields(r.text), func(k string) bool { return k == string(member) }))
			hasTwoJobs := slices.ContainsFunc(memberRuns, func(m event) bool { return m.id != memberRuns[0].id })
			switch {
			case !ended:
				c.add(aboutJobs, "after-early", c.mayMissMember(story, r), tries, r, story)
			case listed == 0:
				c.add(aboutJobs, "member-unlisted", c.mayMissMember(story, r), tries, r, story)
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
// because its region was silent from the member's acceptance until the run.
func (c *checker) mayMissMember(story []event, r event) bool {
	first := story[0]
	unannounced := slices.ContainsFunc(c.faultsAt("", first.at, story[0].end), func(f *fault) bool {
		between := f.touches(regionOf(first.node)) || f.touches(regionOf(r.node))
		return between && oneOf(f.kind, sever, cutOff) && f.end >= r.at-noticeLimit
	})
	return c.mayBeLost(first) || (unannounced && regionOf(first.node) != regionOf(r.node))
}
