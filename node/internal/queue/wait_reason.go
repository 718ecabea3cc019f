package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// WaitReason returns what delays a queued job now, and what has delayed it the longest since the given time. The job's Runner may
// call it until it sends the request.
func (q *Queue) WaitReason(lane job.Lane, id job.ID, since time.Time) (current, longest waitreason.Reason) {
	t := q.find(lane.Target)
	if t == nil {
		return waitreason.None, waitreason.None
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l, now := t.findQueue(lane.Tenant), time.Now()
	if l == nil {
		return waitreason.None, waitreason.None
	}
	current, longest = t.currentReason(l), waitreason.Since(t.pace.Waits, l.flow().Waits, since, now)
	if l.diskWait().Overlap(since, now) > now.Sub(since)/2 {
		longest = waitreason.DiskSpace
	}
	if !l.holdsCalls && t.outage.latest.Overlap(since, now) > now.Sub(since)/2 {
		longest = waitreason.TargetDown
	}
	if t.outage.HasHeld(id) {
		longest = waitreason.TargetDown
	}
	if !t.paused && !l.holdsCalls && !t.outage.PeriodOf(id, now).Since.IsZero() {
		current = waitreason.TargetDown
	}
	if t.isHeld(id) && !t.paused {
		current = waitreason.PromptCache
	}
	if p := t.present[id]; p != nil && p.heldFor(now) > now.Sub(since)/2 {
		longest = waitreason.PromptCache
	}
	return current, longest
}

// heldFor returns how long a call has waited for the prompt cache. The prompt of a running call belongs to its Runner.
func (p *Place) heldFor(now time.Time) time.Duration {
	if p.state == running {
		return time.Duration(p.heldTicks) * holdTick
	}
	return p.prompt.HeldFor(now)
}

// currentReason returns what delays the jobs of a tenant queue now.
func (t *target) currentReason(l *tenantQueue) waitreason.Reason {
	if t.q.run.Load() == nil {
		return t.stopReason()
	}
	allHeld := l.heldForOutage > 0 && len(l.window) == 0
	if t.outage.active.Load() && !t.paused && !l.holdsCalls && (allHeld || t.outage.Holds(time.Now())) {
		return waitreason.TargetDown
	}
	if !t.paused && l.diskWait().Until.After(time.Now()) { // the waiting jobs hold the target's slots
		return waitreason.DiskSpace
	}
	return waitreason.Current(t.pace.Waits, l.flow().Waits)
}

// diskWait returns the latest period in which the queue's jobs wait for disk space. The calls of waiting clients never do.
func (l *tenantQueue) diskWait() hold.Period {
	if wait := l.target.q.cfg.DiskWait; wait != nil && !l.holdsCalls {
		return wait()
	}
	return hold.Period{}
}

// stopReason returns why a target that is paused, or whose queue does not run, starts no job.
func (t *target) stopReason() waitreason.Reason {
	switch {
	case !t.paused:
		return waitreason.NotReady
	case t.q.cfg.PauseReason == nil:
		return waitreason.Paused
	default:
		return t.q.cfg.PauseReason(t.host)
	}
}

// backlogReasons counts waiting jobs by their current reason, in total and for each pace.Price.Key.
type backlogReasons struct {
	all   waitreason.Tally
	byKey map[[16]byte]waitreason.Tally
}

func (b *backlogReasons) add(l *tenantQueue, jobs int) {
	reason := l.target.currentReason(l)
	b.all.Add(reason, int64(jobs))
	first := l.firstInBranch()
	if first == nil || first.firstPrice() == nil {
		return
	}
	key := first.firstPrice().Key
	tally := b.byKey[key]
	tally.Add(reason, int64(jobs))
	b.byKey[key] = tally
}

// withReason names what the jobs wait for if the forecast cannot. A forecast reports any stop as a pause, and falls back to the
// target's rate or concurrency for a limit that it does not model, such as a user's.
func withReason(b pace.Bottleneck, jobs waitreason.Tally) pace.Bottleneck {
	reason := jobs.Main()
	unexplained := b.Limit == waitreason.LimitPaused || isFallback(b) || reason.LimitsUser() || reason == waitreason.DiskSpace
	if unexplained && reason.String() != b.Limit {
		b.Reason = reason
	}
	return b
}
