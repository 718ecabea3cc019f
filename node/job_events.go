package node

import (
	"log/slog"
	"runtime/debug"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// JobEventKind says what happened to a job. Later releases may add kinds.
type JobEventKind string

// The kinds of job event.
const (
	// JobQueued means that a new job was stored. A delayed job and a direct attempt start with it too.
	JobQueued JobEventKind = "queued"
	// JobDispatched means that an attempt is about to be sent.
	JobDispatched JobEventKind = "dispatched"
	JobCompleted  JobEventKind = "completed"
	// JobFailed includes cancelled and expired jobs.
	JobFailed JobEventKind = "failed"
	// JobDiscarded ends a job of POST /proxy that the node did not keep after its direct attempt, as for a move to another region.
	JobDiscarded     JobEventKind = "discarded"
	WebhookDelivered JobEventKind = "webhook_delivered"
	// WebhookFailed means that the node has stopped retrying the delivery.
	WebhookFailed JobEventKind = "webhook_failed"
)

// JobEvent is the argument of Deps.OnJobEvent. It holds no credentials. Node.Client reads the rest of the job.
type JobEvent struct {
	Kind   JobEventKind
	JobID  string
	UserID string
	// Target is the origin of the job's URL, or "pool:" and the ID of its pool.
	Target string
	// Attempt is the number of attempts that the job has started, or for a webhook event the number of delivery attempts.
	Attempt int
	// Status is the HTTP status of the job's result or of the webhook receiver's last response, or 0 if there is none.
	Status int
	// Reason says why the job or its webhook failed.
	Reason string
}

// jobObserver passes the hooks of the node's parts on to Deps.OnJobEvent.
type jobObserver struct {
	callback func(JobEvent)
	logger   *slog.Logger
}

// observer returns nil without a callback. No hook is installed then.
func (e *env) observer() *jobObserver {
	if e.deps.OnJobEvent == nil {
		return nil
	}
	return &jobObserver{e.deps.OnJobEvent, e.deps.Logger}
}

// emit recovers from a panic in the callback, which would otherwise interrupt the job between two of its steps.
func (o *jobObserver) emit(j *job.Job, e JobEvent) {
	defer func() {
		if cause := recover(); cause != nil {
			o.logger.Error("OnJobEvent panicked", "job_id", e.JobID, "panic", cause, "stack", string(debug.Stack()))
		}
	}()
	e.JobID, e.UserID, e.Target = j.ID.String(), j.Request.UserID, j.Request.Target()
	o.callback(e)
}

func (o *jobObserver) queued(j *job.Job) { o.emit(j, JobEvent{Kind: JobQueued}) }

func (o *jobObserver) dispatched(s job.Snapshot) {
	o.emit(s.Job, JobEvent{Kind: JobDispatched, Attempt: s.State.Tried})
}

func (o *jobObserver) ended(s job.Snapshot) {
	kind := JobFailed
	switch {
	case s.Job.Voided(s.State):
		kind = JobDiscarded
	case s.State.Phase() == job.Completed:
		kind = JobCompleted
	}
	o.emit(s.Job, JobEvent{Kind: kind, Attempt: s.State.Tried, Status: s.State.ResponseStatus(), Reason: s.State.Reason})
}

// Settled implements webhook.Observer.
func (o *jobObserver) Settled(j *job.Job, w job.Webhook) {
	kind := WebhookFailed
	if w.State == job.WebhookDelivered {
		kind = WebhookDelivered
	}
	o.emit(j, JobEvent{Kind: kind, Attempt: w.Attempts, Status: w.LastStatus, Reason: string(w.LastError)})
}
