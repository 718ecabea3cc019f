package node

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// jobDeleter removes finished jobs from the parts that hold their data.
type jobDeleter struct {
	local   store.Deleter
	storage *storageParts
	jobs    *jobParts
}

// delete is api.Config.Delete.
func (d jobDeleter) delete(ctx context.Context, keys map[job.ID]job.Key) error {
	stored := maps.Clone(keys)
	maps.DeleteFunc(stored, func(id job.ID, _ job.Key) bool { return d.jobs.records.DeleteRecord(id) })
	if len(stored) == 0 {
		return nil
	}
	// The jobs stay while Valkey is down, because a repeated request can find their values only through them.
	if err := d.updateValkey(ctx, stored); err != nil {
		return err
	}
	ids := slices.Collect(maps.Keys(stored))
	if err := cmp.Or(d.local.Delete(ctx, ids), d.storage.local.Sync(ctx)); err != nil {
		_ = d.updateValkey(ctx, stored) // some jobs may be gone; the store's error is the one to report
		if errors.Is(err, store.ErrFull) {
			return fault.Wrap(fault.Unavailable, err, "the disk is too full to delete jobs; delete other files on it, or enlarge it")
		}
		return fault.Wrap(fault.Unavailable, err, "the store cannot delete jobs now")
	}
	d.jobs.regionKeys.Deleted(stored)
	for _, id := range ids {
		d.jobs.clients.Delete(id)
	}
	return d.updateValkey(ctx, stored)
}

// updateValkey makes the copies of jobs match the store, and deletes their shared idempotency keys and results.
func (d jobDeleter) updateValkey(ctx context.Context, keys map[job.ID]job.Key) error {
	if r := d.storage.replicator; r != nil {
		ids := slices.Collect(maps.Keys(keys))
		if r.Changed(ctx, ids); !r.ConfirmOutcomes(ctx, ids) {
			return fault.New(fault.Unavailable, "the copies of jobs cannot be deleted from Valkey or the node's holder now")
		}
	}
	if d.storage.shared != nil {
		if err := d.storage.shared.Delete(ctx, keys); err != nil {
			return fault.Wrap(fault.Unavailable, err, "idempotency keys and results cannot be deleted from Valkey now")
		}
	}
	return nil
}

// syncedKeys implements fleetjobs.KeptKeys.
type syncedKeys struct {
	store.KeyKeeper
	jobs store.Store
}

func (k syncedKeys) Sync(ctx context.Context) error { return k.jobs.Sync(ctx) }
