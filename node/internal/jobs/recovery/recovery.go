// Package recovery restores the queues from the store when a node starts.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/payload"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Queue is the part of *queue.Queue that recovery fills. That type would make this package compile its generic code.
type Queue interface {
	Restore(e job.Entry)
	RestoreWaiting(l job.Lane, id job.ID)
}

// Config names the store to read and the queues to fill.
type Config struct {
	Store          store.Store
	Jobs, Webhooks Queue
	Policy         Policy
	// Tracer records the jobs that recovery fails. It is nil if tracing is off.
	Tracer worker.Tracer
	// Finished is called for each job that recovery fails. It may be nil.
	Finished func(s job.Snapshot)
	// Interrupted gets each job whose attempt recovery has closed.
	Interrupted Reporter
}

// Reporter is called with a job whose interrupted attempt is now recorded. It may be nil.
type Reporter func(ctx context.Context, s job.Snapshot)

// Report calls r for each job.
func (r Reporter) Report(ctx context.Context, jobs ...job.Snapshot) {
	if r == nil {
		return
	}
	for _, s := range jobs {
		r(ctx, s)
	}
}

// Policy decides what becomes of a job whose attempt a crash has interrupted.
type Policy struct {
	// FailedTTL is how long the job is kept if that attempt was its last.
	FailedTTL time.Duration
	History   job.History
	// Delivery may give the job other retries than the default.
	Delivery delivery.Source
}

// Counts reports what Run found.
type Counts struct {
	Interrupted int // attempts that were in flight when the previous process ended
	Jobs        int // queued jobs
	Webhooks    int // queued webhook deliveries
	Retries     int // jobs and deliveries that wait for a retry
	Delayed     int // jobs that wait for their execute_after; they are in no queue
}

// Run recovers the work that the previous process left. It must finish before the node serves requests or starts any job.
func Run(ctx context.Context, c Config) (Counts, error) {
	var found Counts
	var err error
	if found.Interrupted, err = c.closeInterrupted(ctx); err != nil {
		return found, fmt.Errorf("recover interrupted attempts: %w", err)
	}
	if found.Jobs, err = c.restoreQueue(ctx, job.Calls, c.Jobs); err != nil {
		return found, fmt.Errorf("recover queued jobs: %w", err)
	}
	if found.Webhooks, err = c.restoreQueue(ctx, job.Deliveries, c.Webhooks); err != nil {
		return found, fmt.Errorf("recover pending webhooks: %w", err)
	}
	if found.Retries, found.Delayed, err = c.restoreRetries(ctx); err != nil {
		return found, fmt.Errorf("recover retries: %w", err)
	}
	return found, nil
}

// closeInterrupted records each interrupted attempt as a crash and returns their number. The jobs keep their queue
// positions, so they run again without a backoff. An unreadable job is left unchanged.
func (c Config) closeInterrupted(ctx context.Context) (int, error) {
	open, err := c.Store.Interrupted(ctx)
	if err != nil {
		return 0, err
	}
	for _, i := range open {
		if err := c.recordCrash(ctx, i); err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
			return 0, err
		}
	}
	return len(open), nil
}

// AfterCrash returns a job's state after a crash has interrupted its attempt a. The job fails if it has no attempts left or has
// crashed too often.
func AfterCrash(s job.Snapshot, a job.Attempt, p Policy) job.State {
	next := s.State.Interrupt(a)
	if next.Crashes >= worker.MaxCrashes || next.Tried >= p.Delivery.Of(s.Job).Apply(s).Job.AttemptsAllowed(next) {
		next, _ = next.Finish(s.Job.WithRetention(job.End{
			Status: job.Failed, At: time.Now().UnixMilli(), Keep: p.FailedTTL.Milliseconds(), Reason: string(job.CrashedWorker),
		}))
		next = p.History.Extend(s.Job, next)
	}
	return next
}

// ForAdoption returns another process's job in the form in which it is stored. An open attempt, which began at startedAt, counts as
// interrupted, as it does after a restart.
func ForAdoption(ctx context.Context, local store.Jobs, h store.Handed, startedAt int64, p Policy) store.Handed {
	if !h.State.Phase().Ended() && h.State.Open() {
		h.State = AfterCrash(h.Snapshot(), job.Attempt{Number: h.State.Tried, StartedAt: startedAt}, p)
		if h.State.Phase().Ended() && h.Job.HasWebhook() && !h.Job.Voided(h.State) {
			h.Webhook = job.Webhook{State: job.WebhookPending}
		}
	}
	if !h.Finished() && h.Job.RedriveOf.IsZero() && !h.State.KeyLapsed {
		// The key was accepted again meanwhile. Both jobs were acknowledged, so both are kept, one as a rerun without the key.
		rival, err := local.Find(ctx, h.Job.Request.Key().Hash())
		if err == nil && rival.ID != h.Job.ID && rival.Blocks(&h.Job.Request) {
			here, err := local.Get(ctx, rival.ID)
			givesWay := err == nil && (here.GivesWayTo(h.Snapshot()) || h.Snapshot().GivesWayTo(here))
			if !givesWay { // a held job and its original must not both run
				h.Job.RedriveOf = rival.ID
			}
		}
	}
	return h
}

// recordCrash closes one interrupted attempt.
func (c Config) recordCrash(ctx context.Context, i store.Interrupted) error {
	s, err := c.Store.Get(ctx, i.Entry.ID)
	if err != nil {
		return err
	}
	end := AfterCrash(s, job.Attempt{Number: i.Attempt, StartedAt: i.StartedAt}, c.Policy)
	switch {
	case s.State.Phase().Ended():
		return nil
	case !end.Phase().Ended():
		err = c.Store.Record(ctx, s.Job.ID, end)
	default:
		_, err = c.Store.Finish(ctx, payload.ForBatchLine(store.Finish{Job: s.Job, Next: end}))
	}
	if err != nil {
		return err
	}
	closed := job.Snapshot{Job: s.Job, State: end}
	c.Interrupted.Report(ctx, closed)
	if !end.Phase().Ended() {
		return nil
	}
	if c.Finished != nil {
		c.Finished(closed)
	}
	if s.Job.Trace != nil && c.Tracer != nil {
		c.Tracer.JobEnded(closed, true)
	}
	return nil
}

func (c Config) restoreQueue(ctx context.Context, kind job.Line, q Queue) (int, error) {
	n := 0
	for e, err := range c.Store.Waiting(ctx, kind) {
		if err != nil {
			return n, err
		}
		q.Restore(e)
		n++
	}
	return n, nil
}

func (c Config) restoreRetries(ctx context.Context) (retries, delayed int, _ error) {
	_, delays := c.Store.(store.Delayer)
	for d, err := range c.Store.Pending(ctx) {
		switch {
		case err != nil:
			return retries, delayed, err
		case d.Delayed && delays:
			delayed++
			continue
		case d.Kind == store.DueDelivery:
			c.Webhooks.RestoreWaiting(d.Lane, d.ID)
		default:
			c.Jobs.RestoreWaiting(d.Lane, d.ID)
		}
		retries++
	}
	return retries, delayed, nil
}
