// Package cancellation ends a job at a client's request. It also drops and redelivers webhooks, which have the same owners.
//
// An unfinished job has one owner at a time: the worker during an attempt, the scheduler while it handles a due retry or deadline,
// or a handoff. A Canceller asks the worker to end a running job, and ends a waiting job itself. Between those states, such as
// between the store write and the queue push, the Canceller waits and looks again.
package cancellation

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that a Canceller uses.
type Store interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Offers(ctx context.Context) iter.Seq2[store.Offered, error]
	Sync(ctx context.Context) error
}

// Worker records cancellations. *worker.Worker implements it.
type Worker interface {
	// Abort cuts the job's attempt and reports whether the job is running.
	Abort(id job.ID, reason string) bool
	// Cancel fails a job that is not running.
	Cancel(ctx context.Context, s job.Snapshot, reason string) error
}

// Scheduler owns the jobs that wait. *agenda.Agenda implements it.
type Scheduler interface {
	// TryLock keeps the scheduler from moving a job until Unlock.
	TryLock(id job.ID) bool
	Unlock(id job.ID)
	// Remove takes a locked job out of the queue and calls finish. It returns false if the job is not waiting.
	Remove(s job.Snapshot, finish func() error) (bool, error)
}

// Canceller cancels the jobs of one node. It is safe for concurrent use.
type Canceller struct {
	Store     Store
	Worker    Worker
	Scheduler Scheduler
	Holds     *handoff.Holds // nil without handoff
	// CancelWeb returns a web request, and keeps it from making another attempt. Its own goroutine ends it. CancelWeb may be nil.
	CancelWeb func(id job.ID) (_ job.Snapshot, found bool)
	// Attempts ends when the node stops retrying failed store writes.
	Attempts context.Context

	finishing atomic.Int64 // the waiting jobs that are being finished
}

const (
	// firstPause and maxPause bound the wait between two looks at a job that is changing state.
	firstPause, maxPause = time.Millisecond, 100 * time.Millisecond
	// timeout limits the total of those waits. It is shorter than the time for which a peer waits for a forwarded request.
	timeout = 5 * time.Second
)

// Cancel ends a job as failed with job.ReasonCancelled, and returns the job once that is on disk. Cancelling a cancelled job has
// the same result. For a job that has finished in another way, Cancel returns the job and a Conflict fault.
//
// The cancellation continues if ctx ends. After a Draining or Unavailable fault the job may still run, and the caller should retry.
func (c *Canceller) Cancel(ctx context.Context, id job.ID) (job.Snapshot, error) {
	return c.CancelWithReason(ctx, id, job.ReasonCancelled)
}

// CancelWithReason is Cancel with another failure reason, which must not be empty.
func (c *Canceller) CancelWithReason(ctx context.Context, id job.ID, reason string) (job.Snapshot, error) {
	ctx, deadline := context.WithoutCancel(ctx), time.Now().Add(timeout)
	for pause := firstPause; ; pause = backoff.Next(pause, firstPause, maxPause) {
		s, ended, err := c.try(ctx, id, reason, c.Worker.Abort)
		switch {
		case err != nil:
			return job.Snapshot{}, err
		case ended && s.State.Reason != reason:
			return s, fault.New(fault.Conflict, "only an unfinished job can be cancelled; job %s is %s", id, s.State.Phase())
		case ended && s.Job.Request.Web:
			return s, nil
		case ended:
			return s, unavailable(c.Store.Sync(ctx))
		case time.Now().After(deadline):
			return job.Snapshot{}, retryLater("the cancellation of job %s is not recorded yet", id)
		}
		<-time.After(pause)
	}
}

// CancelWaiting tries once to cancel a job that is not running. It never cuts an attempt, which the target may charge for. It does
// not wait for the disk.
func (c *Canceller) CancelWaiting(ctx context.Context, id job.ID) (job.Snapshot, error) {
	s, _, err := c.try(context.WithoutCancel(ctx), id, job.ReasonCancelled, func(job.ID, string) bool { return false })
	return s, err
}

// DiscardWaiting is CancelWaiting, but keeps nothing of the job, so that its idempotency key is free for another.
func (c *Canceller) DiscardWaiting(ctx context.Context, id job.ID) (job.Snapshot, error) {
	s, _, err := c.try(context.WithoutCancel(ctx), id, job.ReasonNotExecuted, func(job.ID, string) bool { return false })
	return s, err
}

// try takes one step toward cancelling a job, and reports whether the returned job has ended. abort is like Worker.Abort.
func (c *Canceller) try(ctx context.Context, id job.ID, reason string, abort func(job.ID, string) bool) (s job.Snapshot, ended bool, err error) {
	if c.CancelWeb != nil {
		if s, found := c.CancelWeb(id); found {
			abort(id, reason)
			return s, s.State.Phase().Ended(), nil
		}
	}
	if !c.Scheduler.TryLock(id) {
		return s, false, nil
	}
	defer c.Scheduler.Unlock(id)
	// The offer is read first, because a job is deleted or back in its queue by the time that its offer ends.
	offered, err := c.offered(ctx, id)
	if err == nil {
		s, err = c.Store.Get(ctx, id)
	}
	switch {
	case err != nil:
		return s, false, err
	case s.State.Phase().Ended():
		return s, true, nil
	case offered:
		return s, false, retryLater("job %s is being handed off to another node", id)
	case abort(id, reason), s.State.Open():
		return s, false, nil
	}
	if removed, err := c.finishWaiting(s, reason); !removed || err != nil {
		return s, false, err
	}
	s, err = c.Store.Get(ctx, id)
	return s, true, err
}

// finishWaiting ends a job that has no open attempt. It returns false if the job has started meanwhile.
func (c *Canceller) finishWaiting(s job.Snapshot, reason string) (removed bool, err error) {
	err = c.withHold(s.Job.ID, func() error {
		removed, err = c.Scheduler.Remove(s, func() error { return c.Worker.Cancel(c.Attempts, s, reason) })
		return unavailable(err)
	})
	return removed, err
}

// withHold holds a job back from the handoff while it calls change.
func (c *Canceller) withHold(id job.ID, change func() error) error {
	c.finishing.Add(1)
	defer c.finishing.Add(-1)
	if !c.Holds.Enter(id) {
		return fault.New(fault.Draining, "the node is draining")
	}
	defer c.Holds.Free(id)
	return change()
}

// offered reports whether a peer may have the job. The store has offers only during a handoff and after an interrupted one.
func (c *Canceller) offered(ctx context.Context, id job.ID) (bool, error) {
	for offer, err := range c.Store.Offers(ctx) {
		if err != nil || offer.Job.ID == id {
			return err == nil, err
		}
	}
	return false, nil
}

// Wait blocks until no cancellation holds a job back from the handoff. Call it after closing Holds.
func (c *Canceller) Wait() {
	for c.finishing.Load() > 0 {
		<-time.After(firstPause)
	}
}

func retryLater(format string, id job.ID) error {
	f := fault.New(fault.Unavailable, format, id)
	f.RetryAfter = time.Second
	return f
}

// unavailable converts the error of a store write to a fault.
func unavailable(err error) error {
	if err == nil || errors.Is(err, store.ErrCorrupt) {
		return err
	}
	return fault.Wrap(fault.Unavailable, err, "the store cannot record the cancellation now")
}
