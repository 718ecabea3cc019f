package fleetjobs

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
func (f Filter) selectsKeptKeys() bool {
	return f.conditions == conditions{} && f.query.Status == "" && f.query.Target == "" && f.query.Webhook == ""
}

// freeKeptKeys frees the keys in a store, which may be nil, that a deletion covers and whose jobs pass a test. It
// returns the jobs whose keys it has freed by ID.
func freeKeptKeys(ctx context.Context, keys KeptKeys, q Deletion, covers func(job.ID) bool) ([]job.ID, error) {
	if keys == nil {
		return nil, nil
	}
	tenant := job.Key{UserID: q.User}.Tenant()
	selects := func(k store.KeptKey) bool { return (q.User == "" || k.Tenant == tenant) && covers(k.ID) }
	freed, err := keys.FreeKeys(ctx, q.IDs, selects)
	others := 0
	if err == nil && q.AllKeptKeys {
		others, err = retention.FreeKeys(ctx, keys, func(k store.KeptKey) (free, more bool) { return selects(k), true })
	}
	if err == nil && len(freed)+others > 0 {
		err = keys.Sync(ctx)
	}
	if err != nil {
		return freed, fault.Wrap(fault.Unavailable, err, "the store cannot free idempotency keys now")
	}
	return freed, nil
}
