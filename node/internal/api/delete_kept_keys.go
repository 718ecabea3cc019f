package api

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// KeptKeys is a store that keeps the idempotency keys of the jobs that it has deleted for room.
type KeptKeys interface {
	store.KeyKeeper
	Sync(ctx context.Context) error
}

// selectsKeptKeys reports whether a deletion by filter covers the kept keys of its user, or of all users. Nothing else
// is known of their jobs, so a narrower filter covers none.
func (f jobFilter) selectsKeptKeys() bool {
	return f.conditions == conditions{} && f.query.Status == "" && f.query.Target == "" && f.query.Webhook == ""
}

// freeKeptKeys frees the keys on this node that a deletion covers. A job whose key it frees by ID counts as deleted.
func (h *handler) freeKeptKeys(ctx context.Context, q deletion, deleted map[job.ID]bool) error {
	if h.KeptKeys == nil {
		return nil
	}
	tenant := job.Key{UserID: q.User}.Tenant()
	isOfUser := func(k store.KeptKey) bool { return q.User == "" || k.Tenant == tenant }
	freed, err := h.KeptKeys.FreeKeys(ctx, q.IDs, isOfUser)
	for _, id := range freed {
		deleted[id] = true
	}
	others := 0
	if err == nil && q.AllKeptKeys {
		others, err = retention.FreeKeys(ctx, h.KeptKeys, func(k store.KeptKey) (free, more bool) {
			return isOfUser(k), true
		})
	}
	if err == nil && len(freed)+others > 0 {
		err = h.KeptKeys.Sync(ctx)
	}
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "the store cannot free idempotency keys now")
	}
	return nil
}
