package main

import (
	"slices"
	"sync"
	"time"
)

// call is one attempt that reached the target.
type call struct {
	At       time.Time
	Node     endpoint // the node that sent it
	Job      string
	Attempt  string
	Executed bool // the target did the work and responded with 200
	Damaged  bool // the body differed from the submitted one
}

// hook is one webhook that reached the receiver.
type hook struct {
	At       time.Time
	Node     endpoint
	Delivery string
	Job      string
	Status   string // of the job
}

// receipt is one acknowledgement of a job.
type receipt struct {
	Job        string
	Replicated bool
}

// entry records the history of one idempotency key, which should be executed once.
type entry struct {
	Key   string
	User  string
	Sent  time.Time // the scheduled send time
	Acked time.Time // zero: never
	Job   string    // the job ID in the acknowledgement
	Owner endpoint  // the node that accepted the job
	Again int       // the acknowledgements after the first
	Calls []call
	Hooks []hook

	Receipts []receipt
	Deferred int // the submissions that got 503 with Retry-After
	// Cancelling is set once the client has tried to cancel the job, and Cancelled is when a node confirmed that.
	Cancelling bool
	Cancelled  time.Time
	NotFound   time.Time // when a node responded to the cancellation with 404
}

// ledger records the history of every job in a run. It is safe for concurrent use.
type ledger struct {
	replication bool // judge by the promise of replication

	// mu guards all below.
	mu      sync.Mutex
	entries map[string]*entry
	order   []*entry
	failed  map[string]int // client requests that got no 2xx, counted by reason
	strays  int            // requests and webhooks with keys that were never submitted
	late    time.Duration  // the load generator's largest lag behind its schedule
}

func newLedger() *ledger {
	return &ledger{entries: make(map[string]*entry), failed: make(map[string]int)}
}

// send records that a job scheduled for due is being sent now.
func (l *ledger) send(key, user string, due, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &entry{Key: key, User: user, Sent: due}
	l.late = max(l.late, now.Sub(due))
	l.entries[key] = e
	l.order = append(l.order, e)
}

func (l *ledger) ack(key, job string, owner endpoint, at time.Time) {
	l.on(key, func(e *entry) {
		if e.Acked.IsZero() {
			e.Acked, e.Job, e.Owner = at, job, owner
		} else {
			e.Again++
		}
	})
}

// fail counts a client request that got no 2xx response.
func (l *ledger) fail(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed[why]++
}

func (l *ledger) called(key string, c call) {
	l.on(key, func(e *entry) { e.Calls = append(e.Calls, c) })
}

func (l *ledger) delivered(key string, h hook) {
	l.on(key, func(e *entry) { e.Hooks = append(e.Hooks, h) })
}

func (l *ledger) on(key string, do func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, ok := l.entries[key]; ok {
		do(e)
		return
	}
	l.strays++
}

// snapshot returns a copy of each entry, in send order.
func (l *ledger) snapshot() []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]entry, len(l.order))
	for i, e := range l.order {
		list[i] = *e
	}
	return list
}

// ended reports whether a webhook has arrived for the job.
func (e *entry) ended() bool { return len(e.Hooks) > 0 }

// completed reports whether a webhook has reported the job as completed.
func (e *entry) completed() bool {
	return slices.ContainsFunc(e.Hooks, func(h hook) bool { return h.Status == "completed" })
}

// executions returns the attempts in which the target did the work.
func (e *entry) executions() []call {
	var list []call
	for _, c := range e.Calls {
		if c.Executed {
			list = append(list, c)
		}
	}
	return list
}
