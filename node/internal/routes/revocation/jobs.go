package revocation

import (
	"context"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// EndsJob reports whether a job is a route's call or a batch's line whose user was revoked.
func (l *List) EndsJob(j *job.Job) bool {
	isCall := j.Request.Route != "" && !j.IsRecord()
	return isCall && l.EndsCall(j.Request.UserID, j.CreatedAt)
}

// Jobs lists and cancels a node's jobs.
type Jobs struct {
	List          func(context.Context, store.Query) (store.Page, error)
	CancelWaiting func(context.Context, job.ID) (job.Snapshot, error)
}

// CancelCalls cancels the waiting calls of a revoked user. The worker cancels those that return to the queue or arrive later.
func (l *List) CancelCalls(ctx context.Context, jobs Jobs, user string) error {
	const pageSize = 256
	for q := (store.Query{UserID: user, Status: job.Queued, Limit: pageSize}); ; {
		page, err := jobs.List(ctx, q)
		for _, s := range page.Jobs {
			if l.EndsJob(s.Job) {
				_, failed := jobs.CancelWaiting(ctx, s.Job.ID)
				err = errors.Join(err, failed)
			}
		}
		if err != nil || page.Next.IsZero() {
			return err
		}
		q.Before = page.Next
	}
}
