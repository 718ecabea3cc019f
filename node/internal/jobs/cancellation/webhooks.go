package cancellation

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Webhooks drops and redelivers the webhooks of one node. It is safe for concurrent use.
type Webhooks struct {
	*Canceller
	Queue interface {
		Withdraw(e job.Entry) bool
		Gone(lane job.Lane, id job.ID)
		Redriven(lane job.Lane, id job.ID) bool
	}
	Runner interface {
		Running(id job.ID) bool
		Abort(id job.ID)
		Drop(id job.ID) error
	}
	Rewriter store.Rewriter // nil if the store is none
	// EndBackoff queues a delivery that waits for its retry. Requeue queues a finished one, and returns the fault for any other.
	EndBackoff func(ctx context.Context, s job.Snapshot) error
	Requeue    func(ctx context.Context, id job.ID) error
	// Copies is nil without replication.
	Copies interface {
		ConfirmOutcomes(ctx context.Context, ended []job.ID) bool
		Recopy(ctx context.Context, id job.ID)
	}
}

// errChanging means that a delivery is between two states.
var errChanging = errors.New("the delivery is changing state")

// Drop fails a pending delivery, and returns once that is on disk. Dropping it again has the same result.
func (w *Webhooks) Drop(ctx context.Context, id job.ID) error {
	ctx = context.WithoutCancel(ctx)
	if err := w.change(ctx, id, w.drop); err != nil {
		return err
	}
	if w.Copies != nil {
		w.Copies.ConfirmOutcomes(ctx, []job.ID{id}) // an older copy can only repeat the delivery, so an outage of Valkey is no error
	}
	return unavailable(w.Store.Sync(ctx))
}

func (w *Webhooks) drop(s job.Snapshot) error {
	e := job.Entry{Lane: s.Job.WebhookLane(), Order: s.Webhook.Order, ID: s.Job.ID}
	switch state := s.Webhook.Phase(); {
	case state == job.WebhookFailed && s.Webhook.LastError == job.Cancelled:
		return nil
	case state != job.WebhookPending:
		return fault.New(fault.Conflict, "only a pending delivery can be dropped; the delivery of job %s is %s", e.ID, state)
	case s.Webhook.DueAt == 0 && !w.Queue.Withdraw(e):
		w.Runner.Abort(e.ID)
		return errChanging
	}
	if err := w.Runner.Drop(e.ID); err != nil {
		return unavailable(err)
	}
	w.Queue.Gone(e.Lane, e.ID)
	return nil
}

// Redeliver queues a finished delivery again, or ends the backoff of a pending one. It returns a Conflict fault for one in flight.
// If edit is not nil, it changes the webhook's headers or its session's host in a shallow copy of the request.
func (w *Webhooks) Redeliver(ctx context.Context, id job.ID, edit func(*job.Request) error) error {
	ctx = context.WithoutCancel(ctx)
	err := w.change(ctx, id, func(s job.Snapshot) error {
		pending := s.Webhook.State == job.WebhookPending
		if pending && s.Webhook.DueAt == 0 && w.Runner.Running(id) {
			return fault.New(fault.Conflict, "a delivery in flight cannot be redriven; the delivery of job %s is pending", id)
		}
		if edit != nil && s.Webhook.Phase() != job.WebhookNone {
			if err := w.rewrite(ctx, *s.Job, edit); err != nil {
				return err
			}
			edit = nil
		}
		readsStore := w.Queue.Redriven(s.Job.WebhookLane(), id)
		switch {
		case !pending:
			return w.Requeue(ctx, id)
		case s.Webhook.DueAt != 0:
			return notRecorded(w.EndBackoff(ctx, s))
		case !readsStore:
			return errChanging
		}
		// A whole attempt may have used the old headers since s was read.
		if now, err := w.Store.Get(ctx, id); err != nil || now.Webhook.Order != s.Webhook.Order && now.Webhook.State != job.WebhookDelivered {
			return errChanging
		}
		return nil
	})
	if errors.Is(err, store.ErrNotFound) && edit == nil {
		return w.Requeue(ctx, id) // for its fault: a web request is only in memory
	}
	if err == nil && w.Copies != nil {
		w.Copies.Recopy(ctx, id)
	}
	return err
}

func (w *Webhooks) rewrite(ctx context.Context, j job.Job, edit func(*job.Request) error) error {
	if w.Rewriter == nil {
		return fault.New(fault.Invalid, "webhook_headers and host must be absent, because this node's store cannot replace them")
	}
	if err := edit(&j.Request); err != nil {
		return err
	}
	return notRecorded(w.Rewriter.Rewrite(ctx, &j))
}

func notRecorded(err error) error {
	if err == nil {
		return nil
	}
	return fault.Wrap(fault.Unavailable, err, "the store cannot record the redelivery now")
}

// Lock keeps a job on this node until unlock. If ctx ends first, it locks nothing.
func (w *Webhooks) Lock(ctx context.Context, id job.ID) (unlock func()) {
	for !w.Scheduler.TryLock(id) {
		if !ctxtime.Sleep(ctx, firstPause) {
			return func() {}
		}
	}
	return func() { w.Scheduler.Unlock(id) }
}

// change calls apply with a job until the result is not errChanging.
func (w *Webhooks) change(ctx context.Context, id job.ID, apply func(job.Snapshot) error) error {
	deadline := time.Now().Add(timeout)
	for pause := firstPause; time.Now().Before(deadline); pause = backoff.Next(pause, firstPause, maxPause) {
		if err := w.tryChange(ctx, id, apply); !errors.Is(err, errChanging) {
			return err
		}
		<-time.After(pause)
	}
	return retryLater("the delivery of job %s is changing state", id)
}

// tryChange calls apply while neither the scheduler nor a handoff can move the job.
func (w *Webhooks) tryChange(ctx context.Context, id job.ID, apply func(job.Snapshot) error) error {
	if !w.Scheduler.TryLock(id) {
		return errChanging
	}
	defer w.Scheduler.Unlock(id)
	offered, err := w.offered(ctx, id)
	if err != nil {
		return err
	}
	if offered {
		return retryLater("job %s is being handed off to another node", id)
	}
	s, err := w.Store.Get(ctx, id)
	if err != nil {
		return err
	}
	return w.withHold(id, func() error { return apply(s) })
}
