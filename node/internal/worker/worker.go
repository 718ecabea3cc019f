// Package worker runs one attempt of a job. It records the start of the attempt, sends the request, classifies the outcome, and
// records either the result or a retry. An attempt is queued, relayed or direct (mode.go). Package retry decides when a retry is due.
//
// Each step is recorded before the next externally visible one, so the next process can recover the job after a crash at any
// point. A worker holds its target's slot while it records the start, sends the request and records a final response, so a
// crash repeats at most one request for each slot. A node whose store fails stops sending once every slot waits for it.
package worker

import (
	"context"
	"io"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/resultroom"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/sendlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/payload"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the part of the job store that a Worker uses.
type Store interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error
	Join(ctx context.Context, id job.ID) error
	Retry(ctx context.Context, e job.Entry, next job.State) error
}

// Sender makes one attempt at a target.
type Sender interface {
	Do(ctx context.Context, c dispatch.Call) (dispatch.Outcome, pace.Signal)
}

// Config configures a Worker.
type Config struct {
	Store  Store
	Sender Sender
	Ending *Ending
	Policy Policy
	NodeID string
	// Payloads is required if the payload of a job is withheld.
	Payloads *payload.Holder
	// Isolation is required if a job is the call of a route that isolates its users.
	Isolation *isolation.Guard
	// Confine returns the context for the request of a job that has job.Request.Confined. It may be nil.
	Confine func(context.Context) context.Context
	// Revoked reports whether a job must be cancelled, because its user has lost the last token. It may be nil.
	Revoked func(*job.Job) bool
	// Cancelled reports whether a job must be cancelled, because a cancellation has missed it. It may be nil.
	Cancelled func(context.Context, job.Snapshot) bool
	// Groups is required if a job names a group.
	Groups Groups
	// Mover reports whether a job gets an attempt beyond its last, because another node can connect. It may be nil.
	Mover interface {
		Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool
	}
	// Duplicates reports whether a queued job may start, or waits for a job with its idempotency key on another node. It may be nil.
	Duplicates interface {
		MayStart(ctx context.Context, s job.Snapshot) bool
	}
	// SendLimit keeps the attempts within the node's file descriptors. It may be nil.
	SendLimit *sendlimit.Limiter
	// Pools is required if a job has a pool, or has arrived at a route's port.
	Pools Pools
	// Timeout returns the attempt timeout for a host, which applies to jobs that set none. 0 means no timeout.
	Timeout func(host string) time.Duration
	// DirectTimeout limits how long a direct attempt keeps its client waiting for response headers.
	DirectTimeout time.Duration
	// Record is store.Transitions.Record. Without it, a direct-only job does not survive a restart even if it is committed.
	Record func(ctx context.Context, id job.ID, next job.State) error
	// Clients gets the responses that clients wait for. If it is nil, a relayed job runs like any other.
	// It must not change after the first Run.
	Clients Clients
	// Carry returns the sender of a call that has a job.Offer. It may be nil, and must not change after the first Run.
	Carry func(Sender, *job.Job) Sender
	// StoreRest stores what a response to a batch's line has beyond the job's result, and returns its name and size. If it is nil,
	// such a response is truncated.
	StoreRest func(ctx context.Context, j *job.Job, rest io.Reader) (name string, bytes int64, err error)
	// ReserveResult is called before a batch's line is sent. If it reports false, it has suspended the job, because the result could
	// not be kept. Otherwise release is called once the outcome is recorded. ReserveResult may be nil.
	ReserveResult func(ctx context.Context, j *job.Job) (release func(), ok bool)
	// WholeResultBytes is the size up to which a queued job keeps its whole response, whatever the Policy says. That needs a
	// ResultRoom, which is nil unless the store is a store.ResultKeeper.
	WholeResultBytes int
	ResultRoom       *resultroom.Guard
	// Shares keeps the jobs of a user whose results fill the store from starting. It may be nil.
	Shares *resultroom.Shares
	// Wake is called with the time of each retry or deadline that the scheduler must handle.
	Wake   func(at time.Time)
	Logger *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Worker runs the jobs that the queue starts. It is safe for concurrent use; its only mutable state is its metrics, its
// quarantine and the index of running jobs.
type Worker struct {
	Config
	metrics    metrics
	quarantine quarantine
	running    runningJobs
	decoding   contentcoding.Limiter
}

// New returns a worker.
func New(c Config) *Worker {
	return &Worker{Config: c, metrics: newMetrics(c.Registerer), quarantine: newQuarantine()}
}

// Run makes one attempt and returns when the outcome is recorded. If ctx ends, Run cancels the attempt and still records what
// is known. A job that is then unfinished stays in the store for the next process.
func (w *Worker) Run(ctx context.Context, t *queue.Turn) queue.Verdict {
	_, v := w.run(ctx, t, nil)
	return v
}

// run makes one attempt and recovers from panics. If m is nil, the job decides the mode.
func (w *Worker) run(ctx context.Context, t *queue.Turn, m mode) (a Answer, v queue.Verdict) {
	started := time.Now()
	run := w.running.add(ctx, t.Entry.ID)
	defer w.running.remove(t.Entry.ID, run)
	run.turn, run.mode = t, m
	defer func() {
		if cause := recover(); cause != nil {
			w.Logger.Error("attempt panicked", "job_id", t.Entry.ID.String(), "panic", cause, "stack", string(debug.Stack()))
			t.Release(pace.Signal{})
			v = w.failAfterPanic(ctx, t.Entry.ID, started)
		}
	}()
	v = w.process(ctx, run, &a)
	return a, v
}

// process takes a job through the steps before its request, and makes the attempt unless one of them ends or requeues the job.
func (w *Worker) process(ctx context.Context, run *jobRun, answer *Answer) queue.Verdict {
	if err := w.load(ctx, run); err != nil {
		return w.verdictAfterError("read", err)
	}
	run.isCall.Store(run.Job.Request.Route != "")
	run.turn.ExemptIfCall(run.Job)
	if w.awaitsDuplicate(run) {
		return w.returnPermit(ctx, run)
	}
	if run.Job.Request.Confined && w.Confine != nil {
		run.Context = w.Confine(run.Context)
	}
	if suspect(run.State) {
		leave := w.quarantine.enter(run, run.Job.Deadline)
		defer leave()
	}
	if w.Policy.overdue(run.Job, time.Now()) {
		return w.expire(ctx, run)
	}
	run.mode = w.chooseMode(run)
	if run.mode == nil {
		return w.discardTentative(ctx, run)
	}
	if w.awaitsTarget(run) || w.awaitsRoom(run) {
		return w.returnPermit(ctx, run)
	}
	if run.Job.Request.BatchLine != nil && w.ReserveResult != nil {
		release, ok := w.ReserveResult(ctx, run.Job)
		if !ok {
			return w.returnPermit(ctx, run)
		}
		defer release()
	}
	return w.admitAndSend(ctx, run, answer)
}

// awaitsDuplicate reports whether a job from the queue must not start yet. One that is expired or cancelled goes on, to end.
func (w *Worker) awaitsDuplicate(run *jobRun) bool {
	if w.Duplicates == nil || run.mode != nil || alreadyStarted(run.turn) {
		return false
	}
	return !w.Duplicates.MayStart(run, run.Snapshot) && run.reason() == "" && !w.Policy.overdue(run.Job, time.Now())
}

// beginAndSend is the part of process from the recorded start on.
func (w *Worker) beginAndSend(ctx context.Context, run *jobRun, answer *Answer) queue.Verdict {
	t := run.turn
	if !alreadyStarted(t) {
		if err := w.begin(ctx, run); err != nil {
			return w.verdictAfterError("begin", err)
		}
	}
	maySend := t.Depart(run)
	if maySend && run.Job.Request.PoolID != "" {
		run.placement = t.Placement()
		maySend = w.acquireMember(run, run, nil)
		defer w.releaseMember(run) // also after a panic
	}
	cancelled := w.Cancelled != nil && w.Cancelled(run, run.Snapshot) // first, because it may wait
	cancelled = cancelled || (run.Job.Request.NamesGroup() && w.Groups.Cancels(run.Job))
	switch {
	case run.reason() != "":
		return w.cancelUnsent(ctx, run, run.reason())
	case cancelled, w.Revoked != nil && w.Revoked(run.Job):
		return w.cancelUnsent(ctx, run, job.ReasonCancelled)
	case w.Policy.overdue(run.Job, time.Now()): // the deadline passed while the store was slow
		return w.expire(ctx, run)
	case !maySend:
		return w.requeueUnsent(ctx, run.Job)
	}
	var reason string
	run.sink, reason = run.mode.openSink(run.Job)
	if reason != "" {
		return w.cancelUnsent(ctx, run, reason)
	}
	defer func() { run.mode.report(run, *answer) }() // also after a panic
	w.announce(ctx, run)
	defer run.releaseSlot() // also after a panic
	return w.record(ctx, run, w.send(run), answer)
}

// requeueUnsent returns a job that may not be sent now to the queue. It undoes the recorded start, so that the start counts
// neither as an attempt nor as a crash.
func (w *Worker) requeueUnsent(ctx context.Context, j *job.Job) queue.Verdict {
	err := w.Ending.storeRetry.Do(ctx, "give back", j.ID, func() error { return store.TakeBack(ctx, w.Store, j.ID) })
	if err != nil {
		return w.verdictAfterError("give back", err)
	}
	w.Wake(time.UnixMilli(j.Deadline)) // the scheduler may have skipped the deadline while the job held its permit
	return queue.Unsent
}

// expire fails a job whose deadline passed before it could be sent.
func (w *Worker) expire(ctx context.Context, run *jobRun) queue.Verdict {
	run.turn.Release(pace.Signal{})
	return w.finalStep(ctx, "expire", run.Job.ID, func() error { return w.Ending.Expire(ctx, run.Snapshot, w.Policy.FailedTTL) })
}

// alreadyStarted reports whether the job was stored with its first attempt already started.
func alreadyStarted(t *queue.Turn) bool { return t.Held != nil && t.Held.State.Open() }

// load gets the run's job from the queue's cache, or else from the store.
func (w *Worker) load(ctx context.Context, run *jobRun) (err error) {
	if held := run.turn.Held; held != nil {
		run.Snapshot = *held
		return nil
	}
	run.Snapshot, err = w.read(ctx, run.turn.Entry.ID)
	return err
}

// read reads a job from the store, and retries transient errors.
func (w *Worker) read(ctx context.Context, id job.ID) (s job.Snapshot, err error) {
	err = w.Ending.storeRetry.Do(ctx, "read", id, func() error {
		s, err = w.Store.Get(context.WithoutCancel(ctx), id)
		return err
	})
	return s, err
}

// begin records the start of the job's next attempt, and updates the run's state.
func (w *Worker) begin(ctx context.Context, run *jobRun) error {
	next, ok := run.mode.begin(run.State)
	if !ok {
		return store.ErrStale
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	run.State = next
	e := run.turn.Entry
	return w.Ending.storeRetry.Do(ctx, "begin", e.ID, func() error {
		return store.Certain(ctx, w.Store, e.ID,
			func(ctx context.Context) error { return w.Store.Begin(ctx, e, next, time.Now()) },
			func(s job.Snapshot) bool { return s.State.Tried == next.Tried })
	})
}

// discardTentative fails a direct-only job that reached the queue, because it got no direct attempt or a restart interrupted
// that attempt.
func (w *Worker) discardTentative(ctx context.Context, run *jobRun) queue.Verdict {
	run.turn.Release(pace.Signal{})
	f := Final{Job: run.Job, From: run.State, End: job.End{
		Status: job.Failed, At: time.Now().UnixMilli(), Reason: string(job.CrashedWorker),
	}}
	return w.finalStep(ctx, "give up", run.Job.ID, func() error { return w.Ending.End(ctx, f) })
}

// failAfterPanic fails a job whose attempt panicked, because a retry would panic again.
func (w *Worker) failAfterPanic(ctx context.Context, id job.ID, started time.Time) queue.Verdict {
	s, err := w.read(ctx, id)
	switch {
	case err != nil:
		return w.verdictAfterError("read", err)
	case s.State.Phase().Ended():
		return queue.Ended
	case s.State.DueAt != 0: // the retry was recorded before the panic
		return queue.Waits
	}
	now := time.Now()
	end := job.End{
		Status: job.Failed, At: now.UnixMilli(), Keep: w.Policy.FailedTTL.Milliseconds(), Reason: job.ReasonPanic,
	}
	if s.State.Open() {
		end.Last = &job.Attempt{
			Number: s.State.Tried, StartedAt: started.UnixMilli(), DurationMS: now.Sub(started).Milliseconds(),
			Error: job.Internal, MaybeExecuted: true,
		}
	}
	f := Final{Job: s.Job, From: s.State, End: end}
	return w.finalStep(ctx, "fail", id, func() error { return w.Ending.End(ctx, f) })
}

// finalStep runs the store operation that finishes a job, and retries transient errors.
func (w *Worker) finalStep(ctx context.Context, name string, id job.ID, do func() error) queue.Verdict {
	if err := w.Ending.storeRetry.Do(ctx, name, id, do); err != nil {
		return w.verdictAfterError(name, err)
	}
	return queue.Ended
}

// verdictAfterError returns the verdict for a job whose store operation failed for good. If the job has changed state or is
// unreadable, it leaves the queue. Otherwise the node is stopping, and the job stays in the backlog for the next process.
func (w *Worker) verdictAfterError(step string, err error) queue.Verdict {
	if store.MovedOn(err) {
		w.Logger.Warn("job changed state or was removed during its attempt", "step", step, "error", err)
		return queue.Ended
	}
	return queue.Waits
}
