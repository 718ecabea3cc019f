package main

import (
	"slices"
	"sync/atomic"
	"time"
)

// entry records the progress of one job. Times are nanoseconds of the shared clock, and 0 means not yet.
type entry struct {
	// start, accepted and job are written only by the load goroutine that submits the job.
	start    int64 // the scheduled send time
	accepted int64 // when its acknowledgement was read
	job      uint64

	// The remaining fields are written only by the observer goroutine.
	called     int64 // first request at the target
	delivered  int64 // first webhook at the receiver
	seen       uint64
	calls      uint16
	deliveries uint16
	flags      uint8
}

// repeat is a duplicate request or webhook.
type repeat struct {
	kind      kind
	first, at int64
}

// ledger records the outcome of every job in a run. It is preallocated, so that recording does not disturb the measurement. Call tally
// only after the load and the observer have stopped.
type ledger struct {
	entries []entry

	// repeats and unknown are written only by the observer goroutine.
	repeats []repeat
	unknown int // events for jobs that are not part of this run

	// The counters may be read concurrently, for example to wait for the end of the run.
	accepted, delivered, refused, retried atomic.Int64
	lastCall                              atomic.Int64 // the latest request at the target, ns of the shared clock
}

func newLedger(jobs int) *ledger { return &ledger{entries: make([]entry, jobs)} }

// accept records the acknowledgement of a job.
func (l *ledger) accept(seq int, at int64, job uint64) {
	l.entries[seq].accepted, l.entries[seq].job = at, job
	l.accepted.Add(1)
}

// observe records an event and reports whether it is the first webhook of its job.
func (l *ledger) observe(e event) (done bool) {
	if int(e.seq) >= len(l.entries) {
		l.unknown++
		return false
	}
	n := &l.entries[e.seq]
	n.flags |= e.flags
	if n.seen == 0 {
		n.seen = e.job
	}
	if n.seen != e.job {
		n.flags |= altered
	}
	switch e.kind {
	case called:
		l.lastCall.Store(e.at)
		l.count(&n.calls, &n.called, e)
	case delivered:
		if done = l.count(&n.deliveries, &n.delivered, e); done {
			l.delivered.Add(1)
		}
	default:
		l.unknown++
	}
	return done
}

func (l *ledger) count(n *uint16, first *int64, e event) bool {
	*n++
	if *n == 1 {
		*first = e.at
		return true
	}
	l.repeats = append(l.repeats, repeat{kind: e.kind, first: *first, at: e.at})
	return false
}

// progress returns a counter that increases whenever a job is accepted, rejected or delivered.
func (l *ledger) progress() int64 { return l.accepted.Load() + l.delivered.Load() + l.refused.Load() }

// tally counts the outcomes of a run's jobs.
type tally struct {
	Jobs              int `json:"jobs"`
	Accepted          int `json:"accepted"`
	Refused           int `json:"refused"` // never acknowledged: rejected, or no response
	Unsent            int `json:"unsent"`  // never sent, because the run stalled
	Retried           int `json:"retried"` // requests that were sent again
	Lost              int `json:"lost"`    // acknowledged, no webhook
	DuplicateWebhooks int `json:"duplicate_webhooks"`
	RepeatedCalls     int `json:"repeated_calls"`
	AfterCrash        int `json:"repeats_after_crash"` // duplicate requests and webhooks that a crash explains
	Altered           int `json:"altered"`             // jobs whose body or id did not arrive as sent
	Failed            int `json:"failed"`              // jobs whose webhook says failed
	Strangers         int `json:"strangers"`
}

// crashSlack is how long before a request's recorded arrival a crash can still explain its duplicate. The request may have been in
// flight during the crash, and the sink reads the clock slightly after it arrives.
const crashSlack = int64(time.Second)

// tally counts the outcomes. A duplicate counts under AfterCrash instead if the node crashed between the first arrival and the
// duplicate.
func (l *ledger) tally(crashes []int64) tally {
	t := tally{
		Jobs: len(l.entries), Accepted: int(l.accepted.Load()), Refused: int(l.refused.Load()),
		Retried: int(l.retried.Load()), Strangers: l.unknown,
	}
	t.Unsent = t.Jobs - t.Accepted - t.Refused
	for i := range l.entries {
		n := &l.entries[i]
		if n.accepted != 0 && n.deliveries == 0 {
			t.Lost++
		}
		if n.flags&altered != 0 || (n.job != 0 && n.seen != 0 && n.job != n.seen) {
			t.Altered++
		}
		if n.flags&jobFailed != 0 {
			t.Failed++
		}
	}
	for _, r := range l.repeats {
		switch {
		case explained(r, crashes):
			t.AfterCrash++
		case r.kind == called:
			t.RepeatedCalls++
		default:
			t.DuplicateWebhooks++
		}
	}
	return t
}

func explained(r repeat, crashes []int64) bool {
	return slices.ContainsFunc(crashes, func(c int64) bool { return c >= r.first-crashSlack && c <= r.at })
}
