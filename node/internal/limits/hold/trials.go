package hold

import (
	"cmp"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// While a host or a path is down, work that has failed is sent only as trials, one at a time. Work that has not failed passes, because
// the failures may be those of other jobs. It waits only for a host that has refused many connections.

const (
	// The time between two trials is a fraction of the outage's age, within bounds.
	ageDivisor = 4
	minGap     = 500 * time.Millisecond
	maxGap     = 15 * time.Second
	// Trials that use a retry are rationed: they are spread over the hold, so that the retries last. maxRationedGap bounds how long
	// work then waits after its host is back. It is also the wait before a job's last attempt is spent on a trial.
	maxRationedGap = 5 * time.Minute
	// lastChance is how long before its deadline work stops waiting. It covers the backoff of four retries.
	lastChance = 20 * time.Second
)

// trials is the state of a scope's trials.
type trials struct {
	chosen     [16]byte // the latest trial; zero once it has ended
	chosenAt   time.Time
	previousAt time.Time     // chosenAt of the trial before
	startedAt  time.Time     // zero unless the trial is in flight
	slowest    time.Duration // of the attempts that have ended since the streak began
	spare      int           // the sum of Work.Spare in the held work; set by Next
}

func (w *Work) nearsDeadline(at time.Time) bool {
	return !w.Deadline.IsZero() && w.Deadline.Sub(at) <= lastChance
}

// plan returns when work may be sent, and the scope whose trial it must be then, if any.
func (o *Outage[T]) plan(w *Work, now time.Time) (due time.Time, trialOf *scope) {
	r := o.failing[w.ID]
	s, period := o.awaited(w.Path, r, now)
	if s == nil || w.nearsDeadline(now) {
		return now, nil
	}
	unconnected := s.last.Failure.Unsent()
	if r == nil && w.Spare > 0 && !(unconnected && (w.Tried || len(s.jobs) == manyJobs)) {
		return now, nil
	}
	if r != nil && !unconnected && r.failedAt.After(ratemath.Later(o.host.recoveredAt, o.forcedAt)) {
		due = r.failedAt.Add(r.backoff)
	}
	usesRetry := !unconnected && (w.paysFor(s.last.Failure) || r != nil && o.isOwn(o.paths[w.Path], r))
	rationed := usesRetry && (s.down() || s.failedAt.After(o.forcedAt))
	switch {
	case s.down() && ratemath.Later(s.since, s.chosenAt).Before(o.forcedAt):
		trialOf = s
	case rationed && w.Spare == 0:
		due, trialOf = ratemath.Later(s.failedAt, s.chosenAt).Add(maxRationedGap), s
	case (rationed || s.down()) && !s.seemsUp(now):
		spread := period
		if s.down() { // the same for all work, so that compare chooses the trial
			spread = o.periodOf(s)
		}
		due, trialOf = ratemath.Later(due, s.nextTrial(spread, rationed)), s
	}
	if due = earlier(due, period.Until); w.nearsDeadline(due) {
		due = w.Deadline.Add(-lastChance)
	}
	return due, trialOf
}

// nextTrial returns when the next trial is due. Between two rationed trials the outage's age grows by a constant factor, with which
// the spare attempts last until the end of p. A trial that hangs delays the next by at most maxGap, or by its rationed gap.
func (s *scope) nextTrial(p Period, rationed bool) time.Time {
	previous := ratemath.Later(p.Since, s.chosenAt)
	age := max(previous.Sub(p.Since), time.Second)
	gap := min(max(age/ageDivisor, minGap), maxGap)
	if rationed {
		factor := math.Pow(float64(p.Until.Sub(p.Since))/float64(age), 1/float64(s.spare+1))
		gap = max(gap, min(time.Duration(float64(age)*(factor-1)), maxRationedGap))
	}
	if !s.startedAt.IsZero() {
		return earlier(s.startedAt.Add(max(gap, maxGap)), s.seemsUpAt())
	}
	return previous.Add(gap)
}

// countSpare sets the spare attempts of each scope for which work is held.
func (o *Outage[T]) countSpare(now time.Time) {
	sums := make(map[*scope]int)
	for _, w := range o.held {
		if s, _ := o.awaited(w.Path, o.failing[w.ID], now); s != nil {
			sums[s] += min(w.Spare, math.MaxInt16) // endless retries must not overflow the sum
		}
	}
	for s, sum := range sums {
		s.spare = sum
	}
}

// seemsUpAt returns when the trial in flight will have taken so much longer than any failure that the host probably works on it.
// Further work then starts, so that a slow host does not stay idle until its first response.
func (t *trials) seemsUpAt() time.Time { return t.startedAt.Add(time.Second + 2*t.slowest) }

func (t *trials) seemsUp(now time.Time) bool {
	return !t.startedAt.IsZero() && !now.Before(t.seemsUpAt())
}

// Admit reports whether work may be sent now. If so, the caller must call End after the attempt, and otherwise Add.
func (o *Outage[T]) Admit(w Work, now time.Time) bool {
	if s, _ := o.awaited(w.Path, o.failing[w.ID], now); s != nil && s.chosen == w.ID {
		s.startedAt = now
		return true
	}
	due, trialOf := o.plan(&w, now)
	return trialOf == nil && !due.After(now)
}

// End records that an attempt has ended after the given time, or was not sent. It reports whether the next trial may now be due.
func (o *Outage[T]) End(id [16]byte, path uint64, took time.Duration) (changed bool) {
	for _, s := range [...]*scope{&o.host, o.paths[path]} {
		if s == nil {
			continue
		}
		if !s.failedAt.IsZero() {
			s.slowest = max(s.slowest, took)
		}
		if s.chosen == id && !s.startedAt.IsZero() {
			s.chosen, s.startedAt, changed = [16]byte{}, time.Time{}, true
		}
	}
	return changed
}

// Next returns the held items that Admit now accepts, the oldest first. again is when to call Next if nothing else happens. Next takes
// linear time.
func (o *Outage[T]) Next(now time.Time) (ready []T, again time.Time) {
	again, o.partial = now.Add(o.Limit), Period{}
	o.countSpare(now)
	candidates := make(map[*scope]T)
	for item, w := range o.held {
		o.countPartial(&w, now)
		due, s := o.plan(&w, now)
		best, found := candidates[s]
		switch {
		case due.After(now):
			again = earlier(again, due)
		case s == nil:
			ready = append(ready, item)
		case !found || o.compare(w, o.held[best]) < 0:
			candidates[s] = item
		}
	}
	for s, item := range candidates {
		w := o.held[item]
		s.previousAt = s.chosenAt
		s.chosen, s.chosenAt, s.startedAt, o.turns[w.User] = w.ID, now, time.Time{}, now
		if path := o.paths[w.Path]; path != nil {
			path.chosenAt = now
		}
		ready, again = append(ready, item), earlier(again, now.Add(minGap))
	}
	return o.sorted(ready), again
}

// compare orders the candidates for a trial. Users and paths take turns, because only some of them may fail.
func (o *Outage[T]) compare(a, b Work) int {
	return cmp.Or(
		o.turns[a.User].Compare(o.turns[b.User]), o.lastTrial(a.Path).Compare(o.lastTrial(b.Path)),
		cmp.Compare(o.failures(a.ID), o.failures(b.ID)), cmp.Compare(a.Order, b.Order),
	)
}

func (o *Outage[T]) lastTrial(path uint64) (at time.Time) {
	if s := o.paths[path]; s != nil {
		at = s.chosenAt
	}
	return at
}

func (o *Outage[T]) failures(id [16]byte) int {
	if r := o.failing[id]; r != nil {
		return r.count
	}
	return 0
}

// TryNow ends all backoffs and makes a trial due, because an operator expects the host to be back.
func (o *Outage[T]) TryNow(now time.Time) { o.forcedAt = now }
