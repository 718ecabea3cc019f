package agenda

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// failOverdue fails a job whose deadline passed while it was queued or scheduled for a retry.
func (a *Agenda) failOverdue(ctx context.Context, d store.Due) result {
	s, err := a.Store.Get(ctx, d.ID)
	if err != nil {
		return resultOf(err)
	}
	if a.Overdue != nil && !a.Overdue(s.Job, time.Now()) {
		return result{}
	}
	done, err := a.Remove(s, func() error { return ignoreStale(a.Fail(ctx, s)) })
	return result{done, err}
}

// expire deletes expired jobs in batches. It pauses between batches to leave CPU time for requests. It stops pausing once the
// next sweep is due, or expired jobs would pile up on a busy node.
func (a *Agenda) expire(ctx context.Context) {
	due := time.Now().Add(a.Sweep)
	for ctx.Err() == nil {
		began := time.Now()
		n, err := a.Store.Expire(ctx, began, expireBatch)
		if err != nil {
			a.logFailure("expire", 1, err)
			return
		}
		if n < expireBatch {
			return
		}
		ctxtime.Sleep(ctx, min(expirePauseFactor*time.Since(began), time.Until(due)))
	}
}
