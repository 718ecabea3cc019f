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

// freeKeptKeys frees the keys on this node that a deletion covers. A job whose key it frees by ID counts as deleted.
func (s *Service) freeKeptKeys(ctx context.Context, q Deletion, deleted map[job.ID]bool) error {
	if s.cfg.KeptKeys == nil {
		return nil
	}
	tenant := job.Key{UserID: q.User}.Tenant()
	isOfUser := func(k store.KeptKey) bool { return q.User == "" || k.Tenant == tenant }
	freed, err := s.cfg.KeptKeys.FreeKeys(ctx, q.IDs, isOfUser)
	for _, id := range freed {
		deleted[id] = true
	}
	others := 0
	if err == nil && q.AllKeptKeys {
		others, err = retention.FreeKeys(ctx, s.cfg.KeptKeys, func(k store.KeptKey) (free, more bool) {
			return isOfUser(k), true
		})
	}
	if err == nil && len(freed)+others > 0 {
		err = s.cfg.KeptKeys.Sync(ctx)
	}
	if err != nil {
		return fault.Wrap(fault.Unavailable, err, "the store cannot free idempotency keys now")
	}
	return nil
}
