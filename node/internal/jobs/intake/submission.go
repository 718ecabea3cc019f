package intake

import (
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Submission is a job request together with the client's options.
type Submission struct {
	Request    *job.Request
	Durability store.Durability
	// Isolate requests a separate queue for the tenant at a target whose tenants otherwise share one.
	Isolate bool
	// Direct runs the job as a direct attempt, which bypasses the queue, if one is possible now. If it is nil, the job is
	// always queued.
	Direct queue.Runner
	// AwaitsHost rejects the job with queue.ErrHostBusy if only the limits of its host prevent a direct attempt.
	// HostTicket is what the caller has then got from queue.Queue.AwaitHost, or nil.
	AwaitsHost bool
	HostTicket *hostlimit.Ticket
	// Proxied sets job.Job.Direct even if the job is queued.
	Proxied bool
	// DirectOnly rejects the job with ErrNotDirect if it cannot get a direct attempt.
	DirectOnly bool
	// Reroutable sets job.Job.Reroutable if the job gets a direct attempt. The caller must then call Void or Keep.
	Reroutable bool
	// Redirected means that another region has passed the request on.
	Redirected bool
	// Reroute is called if the job gets no direct attempt. If it returns true, the job is rejected with ErrNotDirect. It may be nil.
	Reroute func() bool
	// Stored is called right after the job is stored, before it can start. It may be nil.
	Stored func(j *job.Job)

	// peerSilent is the fault of FindOnPeers if a peer may have the key. Valkey must then show that the key is free.
	peerSilent error
	// rerun is nil unless the submission is a redrive.
	rerun *rerun
}

// Receipt is the result of a submission.
type Receipt struct {
	ID     job.ID
	Status job.Status
	// Duplicate reports that the idempotency key was already in use. ID is then the existing job.
	Duplicate bool
	// PayloadMismatch reports that the existing job is another job; see job.Request.Fingerprint.
	PayloadMismatch bool
	// Inexact reports that the existing job's request is known to differ, if only in its credentials.
	Inexact bool
	// JobGone reports that the existing job has left the history, and only its idempotency key remains.
	JobGone bool
	// Cancelled reports that the existing job was cancelled.
	Cancelled bool
	// ResultKey is the key of the existing job's result in the shared idempotency store, or empty if there is none.
	ResultKey string
	// Durability is the durability with which a new job was stored.
	Durability store.Durability
	// Direct reports that the job started as a direct attempt.
	Direct bool
	// Load is the backlog that a new job found when it joined the queue or was rejected by the backlog limit. It is zero
	// otherwise.
	Load Load
	// RedriveOf is the job that this job reruns, or zero if it is not a redrive.
	RedriveOf job.ID

	// endedElsewhere reports that the existing job has ended in another region.
	endedElsewhere bool
}
