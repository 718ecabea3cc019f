package main

import (
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// event is an acknowledgement, an attempt that reached the target, or a webhook that reached the receiver.
type event struct {
	At   time.Time
	Node endpoint // the node that accepted the job, or sent the attempt or the webhook
	Job  string

	Replicated bool // the acknowledgement promised a copy

	Attempt  string
	Executed bool // the target did the work and responded with 200
	Damaged  bool // the body differed from the submitted one

	Delivery string
	Status   string // of the job, according to the webhook
}

// submission is what the client notes about one idempotency key, which should be executed once.
type submission struct {
	Key      string
	User     string
	Sent     time.Time     // the scheduled send time
	Late     time.Duration // the load generator's lag behind that schedule
	Deferred int           // the requests that got 503 with Retry-After
	// Cancelling is set once the client has tried to cancel the job, and Cancelled is when a node confirmed that.
	Cancelling bool
	Cancelled  time.Time
	NotFound   time.Time // when a node responded to the cancellation with 404
}

// entry is the history of one idempotency key.
type entry struct {
	submission
	Receipts, Calls, Hooks []event

	// These describe the first receipt, and are zero if there is none.
	Acked time.Time
	Job   string
	Owner endpoint
}

// ledger finds the jobs of a run by their idempotency keys. It is safe for concurrent use.
type ledger struct {
	*harness.Ledger[submission, event]
	replication bool // judge by the promise of replication

	mu      sync.Mutex     // guards the fields below
	numbers map[string]int // by idempotency key
	failed  map[string]int // client requests that got no 2xx, counted by reason
}

func newLedger() *ledger {
	return &ledger{Ledger: harness.NewLedger[submission, event](0), numbers: make(map[string]int), failed: make(map[string]int)}
}

// send records that a job scheduled for due is being sent now.
func (l *ledger) send(key, user string, due, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.numbers[key] = l.Add(submission{Key: key, User: user, Sent: due, Late: now.Sub(due)})
}

// number returns the number of a key's job, or -1 if the key was never sent.
func (l *ledger) number(key string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n, sent := l.numbers[key]; sent {
		return n
	}
	return -1
}

// fail counts a client request that got no 2xx response.
func (l *ledger) fail(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed[why]++
}

func (l *ledger) record(key string, kind harness.Kind, e event) { l.Record(l.number(key), kind, e) }

func (l *ledger) note(key string, change func(*submission)) { l.Update(l.number(key), change) }

func (l *ledger) entry(n int) entry {
	h := l.History(n)
	e := entry{submission: h.Job, Receipts: h.Acks, Calls: h.Calls, Hooks: h.Webhooks}
	if len(h.Acks) > 0 {
		e.Acked, e.Job, e.Owner = h.Acks[0].At, h.Acks[0].Job, h.Acks[0].Node
	}
	return e
}

// snapshot returns all entries, in send order.
func (l *ledger) snapshot() []entry {
	list := make([]entry, l.Len())
	for n := range list {
		list[n] = l.entry(n)
	}
	return list
}

// ended reports whether a webhook has arrived for the job.
func (e *entry) ended() bool { return len(e.Hooks) > 0 }

// completed reports whether a webhook has reported the job as completed.
func (e *entry) completed() bool {
	return slices.ContainsFunc(e.Hooks, func(h event) bool { return h.Status == "completed" })
}

// executions returns the attempts in which the target did the work.
func (e *entry) executions() []event {
	return slices.DeleteFunc(slices.Clone(e.Calls), func(c event) bool { return !c.Executed })
}
