package worker

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/jobmetrics"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Ledger is the part of the job store that is needed to finish a job.
type Ledger interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Finish(ctx context.Context, f store.Finish) (job.Entry, error)
	Settle(ctx context.Context, id job.ID, next job.Webhook) error
}

// Listeners publishes events to the client streams that follow a job.
type Listeners interface {
	Publish(id job.ID, e events.Event)
	Listening(id job.ID) bool
	// End sends the final event to the job's streams and reports whether one of them confirmed it.
	End(ctx context.Context, id job.ID, e events.Event) bool
}

// Deliveries is the queue of pending webhook deliveries. *queue.Queue implements it.
type Deliveries interface {
	Reserve(lane job.Lane, id job.ID) *queue.Place
}

// Holds tracks the jobs that are being finished, so that nothing else sends their webhooks meanwhile. A job is held from before
// its result is recorded until it is known whether the webhook is needed.
type Holds interface {
	Hold(id job.ID)
	Free(id job.ID)
}

// EndingConfig configures an Ending.
type EndingConfig struct {
	Ledger     Ledger
	Listeners  Listeners
	Deliveries Deliveries
	Holds      Holds // nil if nothing else sends this node's webhooks
	// Ended is called after a job's result is recorded, unless it is discarded or a web request. payload is the full response body if
	// the stored result is truncated. Ended may be nil and must not block.
	Ended func(s job.Snapshot, payload []byte)
	// Void is called instead of Ended for a job that is discarded, such as a failed direct-only job. It may be nil and must not
	// block.
	Void func(j *job.Job)
	// Dispatched is called before each attempt, and Finished after any end is recorded. Both may be nil and must not block.
	Dispatched, Finished func(s job.Snapshot)
	// FinishingOrdered is called before the end of a job with an order key is recorded, and done afterwards. It may be nil.
	FinishingOrdered func(j *job.Job) (done func())
	// WaitReason returns what has delayed a queued job the longest since the given time. It may be nil.
	WaitReason func(j *job.Job, since time.Time) waitreason.Reason
	// History extends the retention that an End gives.
	History job.History
	// Files keeps a large terminal event for its streams. It may be nil.
	Files *tempfile.Dir
	// Tracer is nil if tracing is off. A Worker uses the Tracer of its Ending.
	Tracer Tracer
	// Metrics counts attempts and finished jobs by target. It may be nil.
	Metrics *jobmetrics.Recorder
	// Calls records the calls of named routes. It may be nil.
	Calls  *calls.Recorder
	Logger *slog.Logger
}

// Ending handles job completion. It stores the result and the pending webhook delivery in one write, and then notifies the
// job's streams. It enqueues the delivery unless a stream confirms the result. That wait holds no target slot. An Ending is
// safe for concurrent use.
type Ending struct {
	EndingConfig
	storeRetry *retry.Retrier // retries failed store operations
	waits      sync.WaitGroup // pending stream confirmations
	muted      mutedJobs
}

// storeBackoff caps the delay between two tries of a failing store operation.
const storeBackoff = 10 * time.Second

// NewEnding returns a completion handler.
func NewEnding(c EndingConfig) *Ending {
	if c.Holds == nil {
		c.Holds = noHolds{}
	}
	return &Ending{EndingConfig: c, storeRetry: retry.New(retry.Config{
		Limit: storeBackoff, Final: store.Final, Alarm: ratelog.NewAlarm(c.Logger, "job store operation failed"),
	})}
}

// noHolds is a Holds that does nothing.
type noHolds struct{}

func (noHolds) Hold(job.ID) {}
func (noHolds) Free(job.ID) {}

// Final describes how one job finishes.
type Final struct {
	Job     *job.Job
	From    job.State
	End     job.End
	Payload []byte // the full response body, if the result in End is truncated
	// Unconfirmed sends the webhook even if a stream receives the result.
	Unconfirmed bool
	// SkipWebhook records the webhook as skipped.
	SkipWebhook bool

	series  *jobmetrics.Target // the metrics of the job's target, if the caller has already looked them up
	request calls.Request      // the last request of a route's call, if that has ended the job
}

// End finishes a job and returns when that is recorded. It returns store.ErrStale if the job had already finished. After any other
// error nothing was recorded, unless the store is closed.
func (e *Ending) End(ctx context.Context, f Final) error {
	void := f.Job.Voided(job.State{Status: f.End.Status, Reason: f.End.Reason, Committed: f.From.Committed})
	if void {
		f.End.Keep = 0
	}
	next, ok := f.From.Finish(f.Job.WithRetention(f.End))
	if !ok {
		return store.ErrStale
	}
	next = e.History.Extend(f.Job, next)
	if f.End.Last == nil {
		next.WaitReason = e.waitReason(f.Job, &next, time.UnixMilli(f.End.At))
	}
	if f.Job.Request.Ordered() && e.FinishingOrdered != nil {
		done := e.FinishingOrdered(f.Job)
		defer done()
	}
	if !f.Job.HasWebhook() {
		return e.endWithoutWebhook(ctx, f, next)
	}
	e.Holds.Hold(f.Job.ID)
	defer e.Holds.Free(f.Job.ID)
	place := e.Deliveries.Reserve(f.Job.WebhookLane(), f.Job.ID)
	settle := place.Cancel
	defer func() { settle() }() // runs even after a panic, so that a stored delivery is always sent
	entry, err := e.finish(ctx, store.Finish{Job: f.Job, Next: next, Payload: f.Payload})
	if err != nil {
		return err
	}
	if e.muted.take(f.Job.ID) {
		f.SkipWebhook = true
	}
	s := &job.Snapshot{Job: f.Job, State: next, Webhook: job.Webhook{State: job.WebhookPending, Order: entry.Order}}
	settle = func() { place.Push(entry, s) }
	if void || f.SkipWebhook {
		settle = func() { e.skip(ctx, s, place) }
	}
	e.recorded(ctx, f, *s)
	if !e.Listeners.Listening(f.Job.ID) {
		return nil
	}
	last, encoded := e.terminalEvent(ctx, s, f.Payload)
	if f.Unconfirmed || void || f.SkipWebhook || f.Job.Request.ToSession() {
		e.Listeners.Publish(f.Job.ID, last)
		encoded.Release()
		return nil
	}
	settle = func() {} // confirm now owns the reservation
	e.Holds.Hold(f.Job.ID)
	e.waits.Go(func() {
		defer e.Holds.Free(s.Job.ID) // uses s, because capturing f would move it to the heap for every job
		defer encoded.Release()
		e.confirm(ctx, s, place, last)
	})
	return nil
}

// endWithoutWebhook needs no confirmation from a stream, because there is no delivery that a confirmation could save.
func (e *Ending) endWithoutWebhook(ctx context.Context, f Final, next job.State) error {
	record := store.Finish{Job: f.Job, Next: next}
	if next.Result.KeptWhole() {
		record.Payload = f.Payload
	}
	if _, err := e.finish(ctx, record); err != nil {
		return err
	}
	s := job.Snapshot{Job: f.Job, State: next}
	e.recorded(ctx, f, s)
	if e.Listeners.Listening(f.Job.ID) {
		last, encoded := e.terminalEvent(ctx, &s, f.Payload)
		e.Listeners.Publish(f.Job.ID, last)
		encoded.Release()
	}
	return nil
}

// recorded logs and counts a recorded end, and passes it to the Ended or Void callback.
func (e *Ending) recorded(ctx context.Context, f Final, s job.Snapshot) {
	crashpoint.Reach(crashpoint.Recorded)
	e.logEnded(ctx, f, s.State)
	if e.traces(f.Job) {
		e.Tracer.JobEnded(s, f.End.Last != nil)
	}
	if !f.Job.HasOffer() || !slices.ContainsFunc(f.From.Attempts, interrupted) { // else its carrier has counted it
		e.Calls.Finished(ctx, e.Calls.AsCall(f.Job), &f.End, &f.request)
	}
	if e.Finished != nil {
		e.Finished(s)
	}
	void := f.Job.Voided(s.State)
	if !void {
		if f.series == nil {
			f.series = e.Metrics.Target(f.Job.Request.Target())
		}
		f.series.Finished(f.Job, &f.End)
	}
	switch {
	case f.Job.Request.Web: // no other node can ask for its random idempotency key
	case void && e.Void != nil:
		e.Void(f.Job)
	case !void && e.Ended != nil:
		e.Ended(s, f.Payload)
	}
}

func (e *Ending) finish(ctx context.Context, f store.Finish) (entry job.Entry, err error) {
	err = store.Certain(ctx, e.Ledger, f.Job.ID,
		func(ctx context.Context) error {
			entry, err = e.Ledger.Finish(ctx, f)
			return err
		},
		func(s job.Snapshot) bool {
			entry = job.Entry{Lane: f.Job.WebhookLane(), Order: s.Webhook.Order, ID: f.Job.ID}
			return s.State.Phase().Ended()
		})
	return entry, err
}

// confirm waits for a stream to confirm the result. It skips the webhook if one does, and enqueues the webhook otherwise.
func (e *Ending) confirm(ctx context.Context, s *job.Snapshot, place *queue.Place, last events.Event) {
	if !e.Listeners.End(ctx, s.Job.ID, last) {
		place.Push(e.deliveryEntry(s), s)
		return
	}
	e.skip(ctx, s, place)
}

func (e *Ending) deliveryEntry(s *job.Snapshot) job.Entry {
	return job.Entry{Lane: s.Job.WebhookLane(), Order: s.Webhook.Order, ID: s.Job.ID}
}

// skip records that a job's webhook delivery is not needed.
func (e *Ending) skip(ctx context.Context, s *job.Snapshot, place *queue.Place) {
	err := e.storeRetry.Do(ctx, "skip", s.Job.ID, func() error {
		return e.Ledger.Settle(context.WithoutCancel(ctx), s.Job.ID, job.Webhook{State: job.WebhookSkipped})
	})
	if err != nil && !store.MovedOn(err) {
		// The node is stopping. The next process will send the webhook even though a stream received the result.
		place.Push(e.deliveryEntry(s), s)
		return
	}
	place.Cancel() // the delivery is marked as skipped, by this try or by an earlier one that reported an error
}

// Wait blocks until all pending stream confirmations have ended.
func (e *Ending) Wait() { e.waits.Wait() }

// Expire fails a job whose deadline passed while it waited. The webhook is sent even if a stream receives the result.
func (e *Ending) Expire(ctx context.Context, s job.Snapshot, keep time.Duration) error {
	return e.End(ctx, Final{
		Job: s.Job, From: s.State, Unconfirmed: true,
		End: job.End{
			Status: job.Failed, At: time.Now().UnixMilli(), Keep: keep.Milliseconds(),
			Reason: string(job.DeadlineExceeded),
		},
	})
}

// interrupted reports whether an attempt has ended with the node's process.
func interrupted(a job.Attempt) bool { return a.Error == job.CrashedWorker }
