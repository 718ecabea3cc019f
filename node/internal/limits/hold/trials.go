package hold

import (
	"cmp"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// While a host is down, its work is sent only as trials, one at a time. A trial that reaches a proxy uses one of the work's retries,
// so those are rationed, and the last attempt is kept for the end of the outage.

const (
	// flakyRun is the number of failures after which even first attempts wait. A flaky host has shorter runs.
	flakyRun = 11
	// fewSuspects is how many users, or how many paths, may be the cause of the failures. Until more have failed, the others pass.
	fewSuspects = 4
	// ageDivisor sets the time between two trials of a young outage, as a fraction of its age.
	ageDivisor = 16
	// maxEvenGap is the longest time between the trials of a backlog.
	maxEvenGap = 14 * time.Second
	// maxTrialWait is how long a trial in flight delays the next.
	maxTrialWait = 10 * time.Second
	// offerTime is how long a trial is reserved for the item from Next, whose tenant may be throttled.
	offerTime = time.Second
	// lastChance is how long before its deadline work stops waiting. It covers the backoff of the default retries.
	lastChance = 20 * time.Second
)

// trials is the history of an outage's attempts.
type trials struct {
	failures     int
	users, paths map[uint64]bool // that have failed
	unsent       bool            // the latest failure has cost no retry
	slowest      time.Duration   // of the attempts that have not ended the outage

	turns     map[uint64]time.Time // when each user last had a trial, or was offered one
	offered   [16]byte
	offeredAt time.Time
	current   [16]byte  // the latest trial; zero once it has ended
	startedAt time.Time // of the latest trial
	retriedAt time.Time // of the latest trial of work that had used a retry
	forced    bool      // see TryNow
}

func (t *trials) fail(w Work, f Failure, started, now time.Time) {
	t.suspect(w)
	t.failures++
	t.unsent, t.slowest = f.Unsent(), max(t.slowest, now.Sub(started))
	if started.After(t.startedAt) { // a later attempt shows that the trial is not slow because the host works
		t.current = [16]byte{}
	}
}

func (t *trials) suspect(w Work) {
	if t.users == nil {
		t.users, t.paths, t.turns = make(map[uint64]bool), make(map[uint64]bool), make(map[uint64]time.Time)
	}
	t.users[w.User], t.paths[w.Path] = true, true
}

// mayBeUnaffected reports whether the failures so far are too few to hold w, or may be those of other users or paths.
func (t *trials) mayBeUnaffected(w Work) bool {
	otherUser := len(t.users) <= fewSuspects && !t.users[w.User]
	otherPath := len(t.paths) <= fewSuspects && !t.paths[w.Path]
	return otherUser || otherPath || w.Used == 0 && t.failures < flakyRun
}

func (t *trials) inFlight() bool { return t.current != [16]byte{} }

// seemsUpAt returns when the trial in flight will have taken so much longer than any failure that the host probably works on it.
// Further work then starts, so that a slow host does not stay idle until its first response.
func (t *trials) seemsUpAt() time.Time { return t.startedAt.Add(time.Second + 2*t.slowest) }

// compare orders the candidates for a trial: by their users' turns, and then with the work and the paths first that have not failed.
func (t *trials) compare(a, b *Work) int {
	return cmp.Or(
		t.turns[a.User].Compare(t.turns[b.User]), cmp.Compare(a.Used, b.Used), falseFirst(a.Tried, b.Tried),
		falseFirst(t.paths[a.Path], t.paths[b.Path]), cmp.Compare(a.Order, b.Order),
	)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// schedule says when the next trial is due, for work that has used no retry, some, or all.
type schedule struct{ unused, used, last time.Time }

func (s *schedule) of(w *Work) time.Time {
	due := s.unused
	if w.Spare == 0 {
		due = s.last
	} else if w.Used > 0 {
		due = s.used
	}
	if w.nearsDeadline(due) {
		return w.Deadline.Add(-lastChance)
	}
	return due
}

func (w *Work) nearsDeadline(at time.Time) bool {
	return !w.Deadline.IsZero() && w.Deadline.Sub(at) <= lastChance
}

// schedule plans the next trial, for work that has the given spare attempts in all.
func (o *Outage[T]) schedule(spare int) schedule {
	t, since := &o.trials, o.state.since
	started, retried := ratemath.Later(since, t.startedAt), ratemath.Later(since, t.retriedAt)
	gap := min(started.Sub(since)/ageDivisor, ratemath.Seconds(1/probeRPS))
	if t.inFlight() {
		gap = maxTrialWait
	}
	next := started.Add(gap)
	s := schedule{unused: next, used: next, last: since.Add(o.Limit)}
	if !t.unsent && !t.forced {
		s.used = ratemath.Later(next, retried.Add(retryGap(retried.Sub(since), o.Limit, spare)))
	} else if spare == 0 {
		s.last = next
	}
	if t.inFlight() {
		s.unused, s.used = earlier(s.unused, t.seemsUpAt()), earlier(s.used, t.seemsUpAt())
	}
	return s
}

// retryGap returns the time after a retry at the given age of an outage, so that the spare attempts last until limit. A backlog spaces
// them evenly. A few jobs let the gap grow by a constant factor, which keeps their delay in proportion to the outage.
func retryGap(age, limit time.Duration, spare int) time.Duration {
	age = max(age, time.Second)
	if even := (limit - age) / time.Duration(spare+1); even <= maxEvenGap {
		return min(even, age/2)
	}
	factor := math.Pow(float64(limit)/float64(age), 1/float64(spare+1))
	return time.Duration(float64(age) * (factor - 1))
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// Admit reports whether work may be sent now. If so, the caller must call End after the attempt, and otherwise Add.
func (o *Outage[T]) Admit(w Work, now time.Time) bool {
	t := &o.trials
	offered := w.ID == t.offered
	if offered {
		t.offered, t.offeredAt = [16]byte{}, time.Time{}
	}
	if !o.Holds(now) || t.mayBeUnaffected(w) || w.nearsDeadline(now) {
		return true
	}
	s := o.schedule(o.spare + w.Spare)
	due := s.of(&w)
	if othersWait := len(o.held) > 0 || !t.offeredAt.IsZero(); othersWait && !offered {
		due = due.Add(offerTime)
	}
	if now.Before(due) {
		return false
	}
	t.turns[w.User], t.offered, t.offeredAt, t.forced = now, [16]byte{}, time.Time{}, false
	if !t.inFlight() || now.Before(t.seemsUpAt()) {
		t.current, t.startedAt = w.ID, now
	}
	if w.Used > 0 {
		t.retriedAt = now
	}
	return true
}

// End records that an attempt has ended, or was not sent.
func (o *Outage[T]) End(id [16]byte, now time.Time) {
	if t := &o.trials; t.current == id {
		t.current, t.slowest = [16]byte{}, max(t.slowest, now.Sub(t.startedAt))
	}
}

// Next returns the held item that should be the next trial, or false if none is due. again is when to call Next if nothing else
// happens. Next takes linear time.
func (o *Outage[T]) Next(now time.Time) (item T, ok bool, again time.Time) {
	t, s := &o.trials, o.schedule(o.spare)
	if reserved := t.offeredAt.Add(offerTime); now.Before(reserved) {
		return item, false, reserved
	}
	again = o.state.since.Add(o.Limit)
	var best Work
	for candidate, w := range o.held {
		if due := s.of(&w); due.After(now) {
			again = earlier(again, due)
		} else if !ok || t.compare(&w, &best) < 0 {
			item, best, ok = candidate, w, true
		}
	}
	if ok {
		t.turns[best.User], t.offered, t.offeredAt, again = now, best.ID, now, now.Add(offerTime)
	}
	return item, ok, again
}

// TryNow lifts the rationing of retries for one trial, because an operator expects the host to be back.
func (o *Outage[T]) TryNow(now time.Time) { o.trials.forced = o.Holds(now) }
