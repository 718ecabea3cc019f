package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

// removal holds the data needed to delete a job's keys. It omits the job's body, because many jobs are deleted at once.
type removal struct {
	expiryEntry
	payload      bool // the full response body may still be stored
	unsuccessful bool // see listing.Digest.Unsuccessful
	evict        bool
	keptKey      *store.KeptKey // what remains of an evicted job if it owns its key, or nil
	userID       string
	groupKeys    [][]byte
	moves        int
	bytes        int // size of the request body
	hash         job.KeyHash
	ownsKey      bool // the idempotency key maps to this job; false if a newer job took it
}

// Delete deletes finished jobs before they expire. It implements store.Deleter.
func (s *Store) Delete(ctx context.Context, ids []job.ID) error {
	return s.deleteEarly(ctx, ids, false)
}

// deleteEarly is Evict if evict is set, and otherwise Delete.
func (s *Store) deleteEarly(ctx context.Context, ids []job.ID, evict bool) error {
	s.multiLockMu.Lock()
	defer s.multiLockMu.Unlock()
	for chunk := range slices.Chunk(ids, expireChunk) {
		entries, err := s.expiryEntries(ctx, chunk)
		if err == nil {
			_, err = s.deleteJobs(ctx, entries, evict)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// expiryEntries returns the entries that the finished jobs among ids have in the expiry index.
func (s *Store) expiryEntries(ctx context.Context, ids []job.ID) (entries []expiryEntry, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	for _, id := range ids {
		switch until, err := s.finishedUntil(id); {
		case until != 0:
			entries = append(entries, expiryEntry{ms: until, id: id})
		case err != nil && !errors.Is(err, store.ErrCorrupt):
			return nil, err
		}
	}
	return entries, nil
}

// deleteJobs atomically deletes jobs and returns their number. It skips a job that is corrupt or whose redelivery was queued in
// the meantime. The caller must hold multiLockMu.
func (s *Store) deleteJobs(ctx context.Context, entries []expiryEntry, evict bool) (int, error) {
	held := s.newBatchLocks()
	c := s.newChange()
	c.unlock = held.unlock
	list, err := s.prepareRemovals(ctx, held, entries, evict)
	for _, r := range list {
		err = errors.Join(err, s.deleteJob(c, r))
	}
	if err != nil || len(list) == 0 {
		return 0, s.abort(c, err)
	}
	_, err = s.commit(ctx, c)
	s.reclaimer.compacted.Store(false)
	chans.Notify(s.reclaimer.wake)
	return len(list), err
}

// prepareRemovals locks the jobs and their idempotency keys, and reads the records needed to delete them, one key kind at a time.
func (s *Store) prepareRemovals(
	ctx context.Context, held batchLocks, entries []expiryEntry, evict bool,
) ([]*removal, error) {
	list := make([]*removal, len(entries))
	for i, x := range entries {
		if err := held.jobs.lock(ctx, x.id); err != nil {
			return nil, err
		}
		list[i] = &removal{expiryEntry: x, evict: evict}
	}
	list, err := s.filterReadable(ctx, list, s.readDelivery)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(a, b *removal) int { return bytes.Compare(a.id[:], b.id[:]) })
	if list, err = s.filterReadable(ctx, list, s.readRequest); err != nil {
		return nil, err
	}
	if err := s.findKept(ctx, list); err != nil {
		return nil, err
	}
	for _, r := range list {
		if err := held.keys.lock(ctx, r.hash); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(list, func(a, b *removal) int { return bytes.Compare(a.hash[:], b.hash[:]) })
	return s.filterReadable(ctx, list, readHolder)
}

// filterReadable calls read for each removal and returns those whose record exists and is not corrupt. All lookups share one
// iterator, which is fastest if the keys ascend. The iterator is a snapshot, so the caller must acquire the locks first.
func (s *Store) filterReadable(ctx context.Context, list []*removal, read func(lookup, *removal) error) ([]*removal, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.db.NewIter(nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = it.Close() }() // errors were already handled per key
	get := func(key []byte, use func(value []byte) error) error {
		if it.SeekPrefixGE(key) && bytes.Equal(it.Key(), key) {
			if value, err := it.ValueAndErr(); err == nil && use(value) == nil {
				return nil
			}
		}
		return s.get(key, use) // repeat the read to get the exact error
	}
	kept := list[:0]
	for _, r := range list {
		switch err := read(get, r); {
		case err == nil:
			kept = append(kept, r)
		case !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt):
			return nil, err
		}
	}
	return kept, nil
}

func (s *Store) readDelivery(get lookup, r *removal) error {
	return get(r.key(), func(value []byte) error {
		var w job.Webhook
		_, err := s.codec.decode(value, &w)
		r.payload = w.State.Owable()
		return err
	})
}

func (s *Store) readRequest(get lookup, r *removal) error {
	j, _, err := s.readJob(get, r.id)
	if errors.Is(err, store.ErrNotFound) {
		err = s.corrupt.report(r.key(), fmt.Errorf("%w: job record is missing", errMalformed))
	}
	if err == nil {
		r.userID, r.moves, r.bytes, r.hash = j.Request.UserID, j.Moves, len(j.Request.Body), j.Request.Key().Hash()
		r.groupKeys = groupKeys(j)
		_ = get(appendID(nil, kindDigest, r.id), func(value []byte) error { // List skips a digest without a job
			digest := listing.Digest(value)
			r.unsuccessful = !digest.Valid() || digest.Unsuccessful()
			if r.evict && digest.Valid() {
				d := digest.Decode(r.id)
				r.keptKey = store.NewKeptKey(j, d.Status, d.KeyUntil)
			}
			return nil
		})
	}
	return err
}

func readHolder(get lookup, r *removal) error {
	return ignoreNotFound(get(appendKey(nil, r.hash), func(value []byte) error {
		r.ownsKey = len(value) > idLen && job.ID(value[:idLen]) == r.id
		return nil
	}))
}

// deleteJob adds the deletion of all of a job's keys to c.
func (s *Store) deleteJob(c *change, r *removal) error {
	var buf [64]byte
	s.reclaimer.bytes.Add(int64(r.bytes))
	c.singleDelete(r.key())
	c.unindexJob(r.userID, r.id, r.groupKeys)
	c.remove(appendID(buf[:0], kindJob, r.id))
	c.remove(appendID(buf[:0], kindState, r.id))
	c.remove(appendID(buf[:0], kindDigest, r.id))
	if r.unsuccessful {
		c.remove(appendID(buf[:0], kindUnsuccessful, r.id))
	}
	if r.ownsKey && r.keptKey != nil {
		if err := s.setRecord(c, appendID(buf[:0], kindKeptKey, r.id), r.keptKey, 0); err != nil {
			return err
		}
	} else if r.ownsKey {
		c.remove(appendKey(buf[:0], r.hash))
	}
	if s.ledger.enabled {
		c.remove(appendID(buf[:0], kindFlushed, r.id))
	}
	if r.payload {
		s.removePayload(c, r.id)
	}
	if r.moves == 0 {
		return nil
	}
	s.offers.hasTombstones.Store(true) // the node that handed the job off may send it again
	return s.setRecord(c, appendTombstone(buf[:0], time.Now().UnixMilli()/dayMS, r.id), r.moves, 0)
}
