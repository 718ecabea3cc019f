package pebblestore

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// finishedPage is how many entries of the expiry index Finished reads at a time.
const finishedPage = 512

// Finished iterates over copies of the jobs that have ended, have no pending webhook and have not expired. Jobs with an idempotency
// key come before the others, because their copies prevent repeats. In each group, the jobs that expire last come first. A copy has
// the same Moves as its original, because the original stays. It has a payload only if its webhook can be redelivered.
func (s *Store) Finished(ctx context.Context) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		holders, err := s.keyHolders(ctx)
		if err != nil {
			yield(store.Handed{}, err)
			return
		}
		if s.yieldFinished(ctx, holders, true, yield) {
			s.yieldFinished(ctx, holders, false, yield)
		}
	}
}

// yieldFinished yields the finished jobs that are among holders, or those that are not. It reports whether it has yielded all.
func (s *Store) yieldFinished(ctx context.Context, holders []job.ID, among bool, yield func(store.Handed, error) bool) bool {
	for before := prefixEnd([]byte{kindExpiry}); ; {
		page, err := s.unexpiredBefore(ctx, before)
		if err != nil {
			yield(store.Handed{}, err)
		}
		if err != nil || len(page) == 0 {
			return err == nil
		}
		for _, x := range page {
			if _, found := slices.BinarySearchFunc(holders, x.id, compareIDs); found != among {
				continue
			}
			h, err := s.readHanded(ctx, x.id)
			if store.MovedOn(err) || err == nil && !h.Finished() {
				continue
			}
			if err == nil {
				h.Job.Moves--
			}
			if !yield(h, err) || err != nil {
				return false
			}
		}
		before = page[len(page)-1].key()
	}
}

// keyHolders returns the sorted IDs of the jobs that have an idempotency key.
func (s *Store) keyHolders(ctx context.Context) (ids []job.ID, _ error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate([]byte{kindKey})
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok && ctx.Err() == nil; ok = it.Next() {
		if holder := it.Value(); len(holder) >= idLen {
			ids = append(ids, job.ID(holder))
		}
	}
	slices.SortFunc(ids, compareIDs)
	return ids, errors.Join(it.Close(), ctx.Err())
}

// unexpiredBefore returns a page of the expiry index in descending order, starting below a key.
func (s *Store) unexpiredBefore(ctx context.Context, before []byte) (page []expiryEntry, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate([]byte{kindExpiry})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	now := time.Now().UnixMilli()
	for ok := it.SeekLT(before); ok && len(page) < finishedPage; ok = it.Prev() {
		if !s.validKey(it.Key()) {
			continue
		}
		if keyMS(it.Key()) <= now {
			break
		}
		page = append(page, expiryEntry{ms: keyMS(it.Key()), id: keyID(it.Key())})
	}
	return page, it.Error()
}

// Import stores copies of finished jobs from another store's Finished, in one step that is on disk when it returns. The
// ids must be distinct. It returns how many copies were new, or store.ErrFull at once if the disk is full.
//
// A copy keeps its expiry and enters neither the webhook queue nor the ledger. It takes its idempotency key as keyclaim.Decide says.
func (s *Store) Import(ctx context.Context, copies []store.Handed) (int, error) {
	release, err := s.lockMany(ctx, idsOf(copies), keysOf(copies))
	if err != nil {
		return 0, s.wrapIfFull(err)
	}
	c := s.newChange()
	c.unlock, c.durable = release, true
	owners := newKeyOwners()
	added, err := s.importAll(ctx, c, copies, owners)
	if err != nil || len(added) == 0 {
		return 0, s.abort(c, err)
	}
	c.onCommit = func(job.Order) { s.offers.remove(added...) }
	if _, err := s.commit(ctx, c); err != nil {
		return 0, err
	}
	s.markReruns(ctx, owners)
	return len(added), nil
}

func (s *Store) importAll(ctx context.Context, c *change, copies []store.Handed, owners *keyOwners) (added []job.ID, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	if s.volume.full() && !mayUseBallast(copies) {
		return nil, store.ErrFull
	}
	for _, h := range copies {
		wanted, err := s.wantsCopy(h.Job)
		if wanted {
			err = s.importJob(c, h)
			added = append(added, h.Job.ID)
		}
		if wanted && err == nil && indexesKey(h.Job) {
			_, err = s.claimKey(ctx, h.Snapshot(), owners)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, h := range copies {
		if owners.has(h.Job) {
			c.setHolder(h.Job, h.Job.Request.Key().Hash())
		}
	}
	return added, s.volume.failure()
}

// mayUseBallast reports whether copies is one small record of a batch. Such a record marks a file as deleted, which frees space.
func mayUseBallast(copies []store.Handed) bool {
	const smallBytes = 1 << 10
	return len(copies) == 1 && copies[0].Job.IsRecord() && len(copies[0].Job.Request.Body) <= smallBytes
}

// wantsCopy reports whether the store should import the copy of a finished job. An existing job wins over the copy, unless the job
// is offered and the copy's Moves proves that a peer adopted and finished it.
func (s *Store) wantsCopy(j *job.Job) (bool, error) {
	here, _, err := s.getJob(j.ID)
	switch {
	case errors.Is(err, store.ErrNotFound):
		return true, nil
	case errors.Is(err, store.ErrCorrupt):
		return false, nil
	case err != nil:
		return false, err
	}
	_, offered := s.offers.get(j.ID)
	return offered && j.Moves > here.Moves, nil
}

// importJob adds the records of a finished job.
func (s *Store) importJob(c *change, h store.Handed) error {
	var buf [64]byte
	id := h.Job.ID
	keepsPayload := h.Payload != nil && (h.Webhook.State.Owable() || h.State.Result.KeptWhole())
	if _, offered := s.offers.get(id); offered {
		c.singleDelete(appendID(buf[:0], kindOffer, id))
		c.remove(appendID(buf[:0], kindWebhook, id))
		if !keepsPayload { // the writes of a change to one key have no order
			s.removePayload(c, id)
		}
		c.removeOrdered(h.Job)
	}
	c.indexJob(h.Job)
	c.replaceDigest(h.Snapshot())
	if keepsPayload {
		c.setPayload(id, h.Payload)
		c.indexKept(id, h.State.Result.KeptWhole(), h.Webhook.State)
	}
	return errors.Join(
		s.setRecord(c, appendID(buf[:0], kindJob, id), h.Job, 0),
		s.setRecord(c, appendID(buf[:0], kindState, id), h.State, 0),
		s.setRecord(c, appendTimed(buf[:0], kindExpiry, h.State.ExpiresAt, id), h.Webhook, 0))
}

// finishedUntil returns when a job expires, or 0 if the job is not here or not finished.
func (s *Store) finishedUntil(id job.ID) (int64, error) {
	var state job.State
	_, err := s.getRecord(kindState, id, &state)
	if err == nil && state.Phase().Ended() {
		err = s.get(appendTimed(nil, kindExpiry, state.ExpiresAt, id), func([]byte) error { return nil })
	}
	if err != nil {
		return 0, ignoreNotFound(err)
	}
	return state.ExpiresAt, nil
}

// removeFinished takes a finished job out of the expiry index, because its redelivery replaces it.
func (s *Store) removeFinished(c *change, id job.ID) error {
	until, err := s.finishedUntil(id)
	if until != 0 {
		c.singleDelete(appendTimed(nil, kindExpiry, until, id))
	}
	return err
}
