package rebalance

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// tombstoneKind has a record without a value for each deleted job, until that would have expired. Its key is the job's
	// ID, and its time the expiry.
	tombstoneKind fleetstate.Kind = "deleted job"
	// Releases up to v0.13.0 have stored a pair: formerPrefix and the ID, and the expiry in Unix ms.
	formerPrefix = "deleted/"
	formerEnd    = "deleted0"
	// maxSkew is how far ahead the clock in a job's ID may be.
	maxSkew = time.Minute
)

func tombstone(id job.ID, expiresAt int64) fleetstate.Record {
	expiresAt = max(expiresAt, 1) // 0 would never expire
	return fleetstate.Record{
		Kind: tombstoneKind, Key: id.String(), Scope: fanout.Fleet, Time: expiresAt, Expires: expiresAt,
	}
}

func convertFormer(p store.Pair) ([]fleetstate.Record, error) {
	text, ok := strings.CutPrefix(string(p.Key), formerPrefix)
	id, err := job.ParseID(text)
	if !ok || err != nil {
		return nil, errors.New("a key must be " + formerPrefix + " and a job ID, got " + strconv.Quote(text))
	}
	expiresAt, _ := strconv.ParseInt(string(p.Value), 10, 64) // an invalid one has expired
	return []fleetstate.Record{tombstone(id, expiresAt)}, nil
}

// Tombstones keeps deleted jobs from returning with the disk of an absent node, in any region. It is safe for
// concurrent use. Its exported fields are set before Load.
type Tombstones struct {
	Table *fleetstate.Table
	Store store.Store
	Local store.Deleter
	// MayBeCopied reports whether another node may have a copy of a job that was created at a time.
	MayBeCopied func(created time.Time) bool
	// Changed updates the replicated copies of jobs that were deleted through Local.
	Changed func(context.Context, []job.ID)

	arrived chan struct{} // capacity 1; wakes Run

	mu        sync.Mutex // guards unchecked
	unchecked []job.ID   // the jobs with a tombstone that the store may still have, the latest last
}

// Load reads the stored tombstones. Run checks those too, because a crash may have come before the deletion.
func (t *Tombstones) Load(ctx context.Context) error {
	t.arrived = make(chan struct{}, 1)
	t.Table.Watch(tombstoneKind, func(changed []fleetstate.Record) {
		var ids []job.ID
		for _, r := range changed {
			if id, err := job.ParseID(r.Key); err == nil {
				ids = append(ids, id)
			}
		}
		t.check(ids)
	})
	return t.Table.Migrate(ctx, formerPrefix, formerEnd, convertFormer)
}

// check has Run look for jobs in the store.
func (t *Tombstones) check(ids []job.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unchecked = append(t.unchecked, ids...)
	chans.Notify(t.arrived)
}

// Delete implements store.Deleter for clients. It leaves a tombstone for each job that may have a copy. A full disk
// does not prevent the deletion, which frees space.
func (t *Tombstones) Delete(ctx context.Context, ids []job.ID) error {
	var tombstones []fleetstate.Record
	for _, id := range ids {
		if !t.MayBeCopied(id.Time().Add(-maxSkew)) {
			continue
		}
		if s, err := t.Store.Get(ctx, id); err == nil && store.NewHanded(s, nil).Finished() {
			tombstones = append(tombstones, tombstone(id, s.State.ExpiresAt))
		}
	}
	if len(tombstones) > 0 {
		t.Table.Merge(tombstones...)
		if err := t.Table.Save(ctx); err != nil && !errors.Is(err, store.ErrFull) {
			return err
		}
	}
	return t.Local.Delete(ctx, ids)
}

// Deleted reports whether a job has a tombstone.
func (t *Tombstones) Deleted(id job.ID) bool {
	_, found := t.Table.Get(tombstoneKind, id.String())
	return found
}

// Run deletes the node's copies of the jobs that get a tombstone, until ctx ends.
func (t *Tombstones) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		ids := t.takeUnchecked()
		if len(ids) == 0 {
			chans.Await(ctx, t.arrived)
			continue
		}
		if t.deleteCopies(ctx, ids) != nil {
			t.check(ids)
			ctxtime.Sleep(ctx, tick)
		}
	}
	return nil
}

func (t *Tombstones) takeUnchecked() []job.ID {
	t.mu.Lock()
	defer t.mu.Unlock()
	rest := max(len(t.unchecked)-batchJobs, 0)
	ids := slices.Clone(t.unchecked[rest:])
	t.unchecked = t.unchecked[:rest]
	if rest == 0 {
		t.unchecked = nil // frees the array
	}
	return ids
}

func (t *Tombstones) deleteCopies(ctx context.Context, ids []job.ID) error {
	var here []job.ID
	for _, id := range ids {
		if _, err := t.Store.Get(ctx, id); err == nil && !slices.Contains(here, id) {
			here = append(here, id)
		}
	}
	if len(here) == 0 {
		return nil
	}
	defer t.Changed(ctx, here)
	return t.Local.Delete(ctx, here)
}

// Guard returns an Importer that leaves out the jobs with a tombstone.
func (t *Tombstones) Guard(next handoff.Importer) handoff.Importer { return guardedImporter{t, next} }

type guardedImporter struct {
	tombstones *Tombstones
	next       handoff.Importer
}

func (g guardedImporter) Import(ctx context.Context, copies []store.Handed) (int, error) {
	isDeleted := func(h store.Handed) bool { return g.tombstones.Deleted(h.Job.ID) }
	copies = slices.DeleteFunc(slices.Clone(copies), isDeleted)
	added, err := g.next.Import(ctx, copies)
	for _, h := range copies {
		if isDeleted(h) { // its tombstone has arrived meanwhile
			g.tombstones.check([]job.ID{h.Job.ID})
		}
	}
	return added, err
}
