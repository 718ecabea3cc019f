package agenda

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// RetryNow returns the scheduled retries of a host's jobs and webhooks to their queues. Delayed jobs keep their times.
func (a *Agenda) RetryNow(ctx context.Context, lanes store.Lanes, host string) error {
	var retries []store.Due // collected first, because a retry that fails again must not be found again
	now := time.Now().UnixMilli()
	for d, err := range lanes.Pending(ctx) {
		if err != nil {
			return err
		}
		if isRetry := !d.Delayed && d.At != job.ParkedDueAt; isRetry && d.At > now && d.Lane.Host() == host {
			retries = append(retries, d)
		}
	}
	return a.RetryEarly(ctx, retries)
}

// RetryEarly returns scheduled retries to their queues. It skips those that have changed meanwhile.
func (a *Agenda) RetryEarly(ctx context.Context, retries []store.Due) error {
	for batch := range slices.Chunk(retries, dueBatch) {
		batch = slices.DeleteFunc(slices.Clone(batch), func(d store.Due) bool { return a.isQueued(ctx, d) })
		if _, failed := a.processAll(ctx, batch); failed > 0 {
			return fmt.Errorf("the store has failed to queue %d retries", failed)
		}
	}
	return ctx.Err()
}

// isQueued reports whether a retry has already returned to its queue. A second reservation would replace its position
// there, and the queue could then neither withdraw it nor end its suspension.
func (a *Agenda) isQueued(ctx context.Context, d store.Due) bool {
	s, err := a.Store.Get(ctx, d.ID)
	if d.Kind == store.DueDelivery {
		return err == nil && s.Webhook.Order != 0
	}
	return err == nil && s.State.Order != 0
}
