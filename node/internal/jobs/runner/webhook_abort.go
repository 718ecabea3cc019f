package runner

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// attempt is the context of a delivery in flight.
type attempt struct {
	context.Context
	abort context.CancelFunc
}

// inFlight tracks the deliveries in flight. It reuses their contexts, so that tracking allocates nothing.
type inFlight struct {
	mu       sync.Mutex
	attempts map[job.ID]*attempt
	idle     []*attempt
}

func (f *inFlight) begin(parent context.Context, id job.ID) (a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if last := len(f.idle) - 1; last >= 0 {
		a, f.idle = f.idle[last], f.idle[:last]
	} else {
		ctx, abort := context.WithCancel(parent)
		a = &attempt{ctx, abort}
	}
	if f.attempts == nil {
		f.attempts = make(map[job.ID]*attempt)
	}
	f.attempts[id] = a
	return a
}

func (f *inFlight) end(id job.ID, a *attempt) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.attempts, id)
	if a.Err() == nil {
		f.idle = append(f.idle, a)
	}
}

// Running reports whether a delivery is in flight.
func (w *Webhooks) Running(id job.ID) bool {
	w.inFlight.mu.Lock()
	defer w.inFlight.mu.Unlock()
	return w.inFlight.attempts[id] != nil
}

// Abort cuts a delivery's attempt, if one is in flight. Run then drops the delivery, unless a response has arrived.
func (w *Webhooks) Abort(id job.ID) {
	w.inFlight.mu.Lock()
	defer w.inFlight.mu.Unlock()
	if a := w.inFlight.attempts[id]; a != nil {
		a.abort()
	}
}

// interrupted handles an attempt that has recorded no outcome.
func (w *Webhooks) interrupted(a *attempt, id job.ID) queue.Verdict {
	if aborted := a.Err() != nil && w.Attempts.Err() == nil; aborted && w.Drop(id) == nil {
		return queue.Ended
	}
	return queue.Waits // the node is stopping, and the delivery stays pending for the next process
}

// Drop records a pending delivery as failed, with the error job.Cancelled. The caller must keep it from starting. Drop retries a
// failed write until the node stops, because the delivery has left its queue.
func (w *Webhooks) Drop(id job.ID) error {
	return retry.New(retry.Config{Limit: time.Second, Final: store.Final}).Do(w.Attempts, "drop", id, func() error {
		s, err := w.Payloads.Get(w.Attempts, id)
		if err != nil {
			return err
		}
		next := job.Webhook{State: job.WebhookFailed, Attempts: s.Webhook.Attempts, LastStatus: s.Webhook.LastStatus, LastError: job.Cancelled}
		err = store.Certain(w.Attempts, w.Payloads, id,
			func(ctx context.Context) error { return w.Payloads.Settle(ctx, id, next) },
			func(s job.Snapshot) bool { return s.Webhook.State.Settled() })
		if err == nil && w.Deliverer.Observer != nil {
			w.Deliverer.Observer.Settled(s.Job, next)
		}
		return err
	})
}
