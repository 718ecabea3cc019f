package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxPasses is how many jobs of one higher priority may start before a waiting job of a lower priority does.
const maxPasses = 9

// ranks is the number of priorities. Rank 0 is the highest.
const ranks = 3

func (l *tenantQueue) rank() int { return int(job.PriorityHigh - l.tenant.Name().Priority) }

// passCounts counts, for each rank, the jobs of each higher rank that have started while it waited, since its own last start.
type passCounts [ranks][ranks]int

// choose returns the queue whose first job starts with the dispatch that l's flow is about to get. It returns nil if the flow
// has no job to start. The dispatch belongs to the tenant, so it may go to a job of another branch that has another priority.
func (t *target) choose(l *tenantQueue, now time.Time) *tenantQueue {
	for s := range l.siblings {
		s.reorder(now)
	}
	if s := l.promoteExempt(); s != nil {
		return s
	}
	own := l.firstInBranch()
	if own == nil || own.stopped() {
		return nil
	}
	if l.group == nil {
		return own
	}
	var best [ranks]*tenantQueue
	for s := range l.branch {
		if len(s.window) > 0 && s.precedes(best[s.rank()]) {
			best[s.rank()] = s
		}
	}
	for s := range l.siblings {
		if len(s.window) == 0 || !s.displaces(best[s.rank()], l) {
			continue
		}
		if !s.stopped() && t.pace.CanLend(s.flow(), s.firstPrice(), own.firstPrice(), now) {
			best[s.rank()] = s
		}
	}
	top := 0
	for best[top] == nil {
		top++
	}
	for r := top + 1; r < ranks; r++ {
		if best[r] != nil && l.group.passed[r][top] >= maxPasses {
			return best[r]
		}
	}
	return best[top]
}

// displaces reports whether l is a better choice than best, which may be nil. A queue in the branch of due keeps its place.
func (l *tenantQueue) displaces(best, due *tenantQueue) bool {
	if best == nil {
		return true
	}
	return !best.sameBranch(due) && l.precedes(best)
}

// precedes reports whether the first job of l starts before that of other, which may be nil.
func (l *tenantQueue) precedes(other *tenantQueue) bool {
	switch {
	case other == nil:
		return true
	case l.rank() != other.rank():
		return l.rank() < other.rank()
	case l.tenant.InMemory() != other.tenant.InMemory(): // their orders come from different counters
		return l.next().id.Time().Before(other.next().id.Time())
	}
	return l.next().order < other.next().order
}

// firstInBranch returns the queue of l's branch that has the highest priority and a job in memory, or nil.
func (l *tenantQueue) firstInBranch() (first *tenantQueue) {
	for s := range l.branch {
		if len(s.window) > 0 && s.precedes(first) {
			first = s
		}
	}
	return first
}

// hasMore reports whether l's flow still has a job in memory after the first job of chosen has started.
func (l *tenantQueue) hasMore(chosen *tenantQueue) bool {
	for s := range l.branch {
		keepsOnlyJob := len(s.window) == 1 && s != chosen
		if len(s.window) > 1 || keepsOnlyJob {
			return true
		}
	}
	return false
}

// countPass records that a job of l starts before the tenant's waiting jobs of lower priorities.
func (l *tenantQueue) countPass() {
	if l.group == nil {
		return
	}
	var waits [ranks]bool
	for s := range l.siblings {
		hasJobs := len(s.window) > 0 || s.more
		waits[s.rank()] = waits[s.rank()] || hasJobs
	}
	own := l.rank()
	for r := range ranks {
		if r == own || !waits[r] {
			l.group.passed[r] = [ranks]int{}
		} else if r > own {
			l.group.passed[r][own]++
		}
	}
}

// queued returns the number of jobs that wait in l. If some are only on disk, it includes the scheduled retries.
func (l *tenantQueue) queued() int {
	if l.more {
		return len(l.window) + int(max(l.backlog-l.tracked, 0)) // tracked counts a sibling Place too
	}
	return len(l.window) + int(l.inTree)
}

// otherPriorities looks at the tenant's jobs of other priorities, for a job that has n jobs ahead of it in l. It returns how many
// of them start before that job, and how many it has considered. It leaves out a higher priority that has another API key or
// model, because those jobs may be waiting for a limit that does not apply to l.
func (l *tenantQueue) otherPriorities(n int) (ahead, considered int) {
	if l.group == nil {
		return 0, 0
	}
	own, price := l.rank(), l.firstPrice()
	var jobs [ranks]int
	for s := range l.siblings {
		p := s.firstPrice()
		mayShareLimit := p == nil || price == nil || p.Key == price.Key
		competes := s.rank() < own && (s.sameBranch(l) || mayShareLimit)
		if s.rank() > own || competes {
			jobs[s.rank()] += s.queued()
			considered += s.queued()
		}
	}
	return l.group.passed.before(own, n, jobs), considered
}

// before returns how many of the given jobs of other ranks start before a job that has n jobs of its own rank ahead of it. Jobs
// start in rounds: maxPasses of the highest rank that has any, and one of each lower rank.
func (c *passCounts) before(own, n int, jobs [ranks]int) int {
	passed := func(r, by int) int { return min(c[r][by], maxPasses) }
	if own == 0 {
		return min(jobs[1], (n+passed(1, 0))/maxPasses) + min(jobs[2], (n+passed(2, 0))/maxPasses)
	}
	first := min(jobs[0], maxPasses*(n+1)-passed(own, 0))
	rounds := (first + passed(own, 0)) / maxPasses // those that rank 0 leads
	if own == 1 {
		rounds = min(rounds, n)
		return first + min(jobs[2], rounds+(n-rounds+passed(2, 1))/maxPasses)
	}
	return first + min(jobs[1], rounds+max(maxPasses*(n+1-rounds)-passed(2, 1), 0))
}
