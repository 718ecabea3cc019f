package job

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/callclass"
)

// Job is an accepted request. It is immutable.
type Job struct {
	ID        ID      `cbor:"1,keyasint"`
	Request   Request `cbor:"2,keyasint"`
	CreatedAt int64   `cbor:"3,keyasint"` // Unix ms
	// Deadline is when the job fails if it is still queued, in Unix ms. It is execute_before if the client set that, and otherwise
	// the end of the retention period for queued jobs.
	Deadline int64 `cbor:"4,keyasint"`
	// RedriveOf is the ID of the finished job that this job reruns, or zero for a first run.
	RedriveOf ID `cbor:"5,keyasint,omitzero"`
	// Inherited is set for a rerun that takes over its original's idempotency key. Any other rerun has no key.
	Inherited InheritedKey `cbor:"40,keyasint,omitzero"`
	// Replaces is the latest job from which a new rerun may take the idempotency key. It is not stored.
	Replaces ID `cbor:"-"`
	// Shared puts the job in the target's shared queue instead of its tenant's own queue.
	Shared bool `cbor:"6,keyasint,omitzero"`
	// Moves counts the job's handoffs from one node to another.
	Moves int `cbor:"7,keyasint,omitzero"`
	// Direct requests that the first attempt bypass the queue if possible. State.Direct records whether it did.
	Direct bool `cbor:"8,keyasint,omitzero"`
	// DirectOnly means that the direct attempt is the job's only attempt. Unless it completes the job, the job is discarded.
	DirectOnly bool `cbor:"9,keyasint,omitzero"`
	// Reroutable means that the job is discarded if its direct attempt shows that another region should serve the request. The
	// field is not stored, so after a restart the job is an ordinary one.
	Reroutable bool `cbor:"-"`
	// OrderSync is set for a job with an order key whose client has asked for the durability "sync". Its outcome is synced too.
	OrderSync bool `cbor:"17,keyasint,omitempty"`
	// OrderHeld is set for a job that was accepted while a cluster member was absent. It may repeat a job of that member.
	OrderHeld bool `cbor:"30,keyasint,omitempty"`
	// OrderSeq sorts the unfinished jobs of an order key. IDs cannot, because they follow each node's clock. It is 0 for other jobs.
	OrderSeq uint64 `cbor:"16,keyasint,omitempty"`
	// Awaits describes the group Request.After at the job's acceptance. It is nil for other jobs.
	Awaits *KnownMembers `cbor:"41,keyasint,omitempty"`
	// Trace is nil unless the node that accepted the job had tracing on.
	Trace *TraceContext `cbor:"15,keyasint,omitempty"`
}

// Lane returns the tenant queue in which the job waits for its target.
func (j *Job) Lane() Lane {
	l := Lane{Target: j.Request.Target()}
	switch {
	case !j.Shared:
		l.Tenant = j.Request.queue()
	case j.Request.BatchLine != nil:
		l.Tenant = Tenant{}.queue([3]byte{callclass.BatchLine}, j.Request.Priority)
	default:
		l.Tenant = Tenant{}.queue([3]byte{}, j.Request.Priority)
	}
	if j.Request.Web {
		l.Tenant = l.Tenant.forWeb()
	}
	return l
}

// WebhookLane returns the tenant queue in which the job's webhook delivery waits.
func (j *Job) WebhookLane() Lane {
	return Lane{Target: TargetOf(j.Request.WebhookURL), Tenant: TenantOfUser(j.Request.UserID)}
}

// Expired reports whether the job's deadline has passed.
func (j *Job) Expired(now time.Time) bool { return now.UnixMilli() >= j.Deadline }

// Snapshot is a job together with its state and its webhook's state at one moment.
type Snapshot struct {
	Job     *Job
	State   State
	Webhook Webhook
}
