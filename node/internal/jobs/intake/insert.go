package intake

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// insert stores a new job and reports whether the job is in the store. If stored is true and err is not nil, the job may be
// less durable than requested. It then runs, but is not acknowledged to the client.
func (in *Intake) insert(ctx context.Context, held *job.Snapshot, d store.Durability) (done store.Inserted, stored bool, err error) {
	j := held.Job
	unsure := store.Certain(ctx, in.Store, j.ID,
		func(ctx context.Context) error {
			began := time.Now()
			switch {
			case held.State.Open():
				done, err = in.Store.InsertBegun(ctx, j, began, d)
			case held.State.Delayed():
				done, err = in.Delayer.InsertDelayed(ctx, j, held.State.DueAt, d)
			default:
				done, err = in.Store.Insert(ctx, j, d)
			}
			isNew := err == nil && done.Holder == nil
			if isNew && in.Inserted != nil {
				in.Inserted(time.Since(began))
			}
			return err
		},
		func(s job.Snapshot) bool {
			done.Entry = job.Entry{Lane: j.Lane(), Order: s.State.Order, ID: j.ID}
			return true
		})
	if stored = unsure == nil && done.Holder == nil; stored {
		if !j.RedriveOf.IsZero() {
			crashpoint.Reach(crashpoint.Redriven)
		}
		in.countAccepted(j)
	}
	return done, stored, err
}

func (in *Intake) countAccepted(j *job.Job) {
	in.accepted.Add(1)
	if in.Queued != nil {
		in.Queued(j)
	}
}

// size estimates the size of a request's stored record in bytes.
func size(r *job.Request) int64 {
	n := 256 + len(r.URL) + len(r.WebhookURL) + len(r.Body)
	for _, h := range r.Headers {
		n += len(h.Name) + len(h.Value)
	}
	for _, h := range r.WebhookHeaders {
		n += len(h.Name) + len(h.Value)
	}
	return int64(n)
}

// storeFault converts a store error to a fault for the client. Replication's Draining becomes Unavailable: the job's copy may have
// reached Valkey, so a peer must not send the job to another node.
func storeFault(err error) error {
	detail := "the store cannot take the job now"
	switch {
	case fault.Is(err, fault.Unavailable), fault.Is(err, fault.Invalid): // from replication
		return err
	case errors.Is(err, store.ErrNotFound):
		return fault.New(fault.NotFound, "job not found")
	case errors.Is(err, store.ErrClosed):
		return fault.Wrap(fault.Draining, err, "the node is draining")
	case errors.Is(err, store.ErrCorrupt): // a retry would not help
		return fault.Wrap(fault.Internal, err, "")
	case errors.Is(err, store.ErrFull):
		return diskFull(err, diskFullRetryAfter)
	}
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: 5 * time.Second, Err: err}
}
