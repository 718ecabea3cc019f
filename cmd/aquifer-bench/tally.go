package main

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// ledger holds each job's scheduled send time and its events. Times are nanoseconds of the shared clock.
type ledger struct {
	*harness.Ledger[int64, event]
	refused, retried atomic.Int64
	lastCall         atomic.Int64 // the latest request at the target
}

func newLedger(jobs int) *ledger { return &ledger{Ledger: harness.NewLedger[int64, event](jobs)} }

// observe records an event of the sinks and reports whether it is the first webhook of its job.
func (l *ledger) observe(e event) (done bool) {
	first := l.Record(int(e.seq), e.kind, e)
	if e.kind == harness.Called {
		l.lastCall.Store(e.at)
	}
	return first && e.kind == harness.Delivered
}

// progress returns a counter that increases whenever a job is accepted, rejected or delivered.
func (l *ledger) progress() int {
	return l.Count(harness.Accepted) + l.Count(harness.Delivered) + int(l.refused.Load())
}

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
		Jobs: l.Len(), Accepted: l.Count(harness.Accepted), Refused: int(l.refused.Load()), Retried: int(l.retried.Load()), Strangers: l.Strays(),
	}
	t.Unsent = t.Jobs - t.Accepted - t.Refused
	for seq := range t.Jobs {
		h := l.History(seq)
		if len(h.Acks) > 0 && len(h.Webhooks) == 0 {
			t.Lost++
		}
		flags := flagsOf(slices.Concat(h.Acks, h.Calls, h.Webhooks))
		if flags&altered != 0 {
			t.Altered++
		}
		if flags&jobFailed != 0 {
			t.Failed++
		}
		t.countRepeats(h.Calls, crashes, &t.RepeatedCalls)
		t.countRepeats(h.Webhooks, crashes, &t.DuplicateWebhooks)
	}
	return t
}

// flagsOf combines the flags of a job's events. Different job IDs count as altered.
func flagsOf(events []event) (flags uint8) {
	var id uint64
	for _, e := range events {
		flags |= e.flags
		id = cmp.Or(id, e.job)
		if e.job != id {
			flags |= altered
		}
	}
	return flags
}

// countRepeats counts all events but the first, under AfterCrash or else under unexplained.
func (t *tally) countRepeats(events []event, crashes []int64, unexplained *int) {
	for i := 1; i < len(events); i++ {
		if slices.ContainsFunc(crashes, func(c int64) bool { return c >= events[0].at-crashSlack && c <= events[i].at }) {
			t.AfterCrash++
		} else {
			*unexplained++
		}
	}
}
