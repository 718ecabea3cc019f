package regionkeys

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/digests"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// endMargin is how long after its State.EndedAt a job may be reported as ended.
	endMargin = time.Minute
	// minKeptAge is less than the time from a job's end until only its idempotency key is kept.
	minKeptAge = 10 * time.Minute
)

// errNobodyResyncs ends a resync whose members have all missed a request.
var errNobodyResyncs = errors.New("no member follows the resync")

// resync sends the members that are behind what the store has changed since their marks. It sends the pending entries
// between its pages, so that new jobs do not wait for it. Each page is read after the previous request, so it never
// replaces a record with an older one.
func (f *feed) resync(ctx context.Context) error {
	began, since, sharedBefore := time.Now(), f.missedFrom, f.s.SharedBefore()
	for _, m := range f.members {
		if m.state != behind {
			continue
		}
		m.state, since = resyncing, min(since, m.mark.At)
		if m.mark.Layout != f.layout {
			since = 0
		}
	}
	err := f.sendStored(ctx, time.UnixMilli(since).Add(-endMargin), sharedBefore)
	for _, m := range f.members {
		switch {
		case m.state != resyncing:
		case err != nil:
			m.state = unknown
		default:
			m.state, m.upTo = inStep, began.UnixMilli()
		}
	}
	switch {
	case errors.Is(err, errNobodyResyncs):
		return nil
	case err != nil:
		return err
	}
	return f.sendPending(ctx, true) // moves the marks
}

// sendStored sends the records of the jobs that have work left, or have ended since a time.
func (f *feed) sendStored(ctx context.Context, since time.Time, sharedBefore int64) error {
	ids, err := f.s.changedSince(ctx, since)
	if err != nil {
		return err
	}
	var entries []entry
	for page := range slices.Chunk(ids, pageEntries) {
		for _, id := range page {
			if entries, err = f.s.appendEntry(ctx, entries, id, sharedBefore); err != nil {
				return err
			}
		}
		if err := f.sendPage(ctx, entries); err != nil {
			return err
		}
		entries = entries[:0]
	}
	if time.Since(since) < minKeptAge {
		return nil
	}
	for k, err := range digests.KeptKeys(ctx, f.s.Jobs) {
		if err != nil {
			return err
		}
		if k.ID.Time().UnixMilli() < sharedBefore {
			entries = append(entries, entry{record: encode(k.Key, k.ID, valueOfKept(k))})
		}
		if len(entries)*len(f.members) >= pageEntries*holders { // each member gets all of these
			if err := f.sendPage(ctx, entries); err != nil {
				return err
			}
			entries = entries[:0]
		}
	}
	return f.sendPage(ctx, entries)
}

func (f *feed) sendPage(ctx context.Context, entries []entry) error {
	parts := f.divide(entries)
	maps.DeleteFunc(parts, func(id string, _ part) bool { return f.members[id].state != resyncing })
	if len(parts) > 0 {
		if err := f.post(ctx, parts, nil); err != nil {
			return err
		}
	}
	if err := f.sendPending(ctx, false); err != nil {
		return err
	}
	if !f.any(resyncing) {
		return errNobodyResyncs
	}
	return nil
}

// changedSince lists the jobs with work left, and then those that have ended since a time and hold a key, the newest
// first. In that order it cannot miss a job that ends meanwhile.
func (s *Service) changedSince(ctx context.Context, since time.Time) ([]job.ID, error) {
	ids, err := s.withWork(ctx)
	if err != nil {
		return nil, err
	}
	work, now := len(ids), time.Now().UnixMilli()
	for d, err := range digests.All(ctx, s.Jobs) {
		if err != nil {
			return nil, err
		}
		mayBeNew := d.EndedAt == 0 || d.EndedAt >= since.UnixMilli() // only a store.Indexer has the time
		if mayBeNew && d.KeyUntil > now {
			ids = append(ids, d.ID)
		}
	}
	slices.Reverse(ids[work:])
	return ids, nil
}

// withWork lists the jobs that are unfinished or have a pending webhook.
func (s *Service) withWork(ctx context.Context) (ids []job.ID, _ error) {
	for offer, err := range s.Jobs.Offers(ctx) {
		if err != nil {
			return ids, err
		}
		ids = append(ids, offer.Job.ID)
	}
	for id, err := range s.Jobs.Left(ctx) {
		if err != nil {
			return ids, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// appendEntry appends the record of a stored job, if it has one. A job that has left gets its record from its new node.
func (s *Service) appendEntry(ctx context.Context, entries []entry, id job.ID, sharedBefore int64) ([]entry, error) {
	if id.Time().UnixMilli() >= sharedBefore {
		return entries, nil
	}
	found, err := s.Jobs.Get(ctx, id)
	switch {
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrCorrupt):
		return entries, nil
	case err != nil:
		return entries, err
	case !isShared(found.Job):
		return entries, nil
	case found.Job.Tentative(found.State) && !found.State.Phase().Ended(): // it may go on to yet another region
		return entries, nil
	}
	key := found.Job.Request.Key()
	return append(entries, entry{
		record: encode(key.Hash(), id, valueOf(found, time.Now())), tenant: membership.TenantKey(key),
		endedAt: found.State.EndedAt,
	}), nil
}
