package pebblestore

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ledger is the in-memory state of the ledger.
type ledger struct {
	enabled  bool          // whether Finish appends entries
	appended atomic.Uint64 // entries appended since the store was opened
	// batchMu serializes starting a batch and removing it.
	batchMu sync.Mutex
}

// appendLedgerEntry adds the ledger entry of an ending job to c. The entry uses the change's sequence number.
func (s *Store) appendLedgerEntry(c *change, f store.Finish) error {
	var buf [1 + orderLen]byte
	err := s.setRecord(c, appendSequence(buf[:0], 0), job.NewLedgerEntry(f.Job, f.Next, 0), 0)
	c.seqOffsets = append(c.seqOffsets, c.ops[len(c.ops)-1].mid-orderLen)
	return err
}

// Ledgered returns the number of ledger entries appended since Open. It implements store.Ledger.
func (s *Store) Ledgered() uint64 { return s.ledger.appended.Load() }

// LedgerBatch returns the next batch to flush. It implements store.Ledger. It syncs the end of a new batch to disk, so that the
// receiver gets the same batch again after power loss. That sync also covers the entries.
func (s *Store) LedgerBatch(ctx context.Context, limit int) ([]job.LedgerEntry, error) {
	s.ledger.batchMu.Lock()
	defer s.ledger.batchMu.Unlock()
	list, err := s.currentBatch(ctx)
	if err != nil || len(list) > 0 {
		return list, err
	}
	list, err = s.ledgerEntries(ctx, math.MaxUint64, limit)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	c := s.newChange()
	c.durable = true
	c.set(metaKey(metaLedgerBatchEnd), binary.AppendUvarint(nil, uint64(list[len(list)-1].Sequence)))
	if _, err := s.commit(ctx, c); err != nil {
		return nil, err
	}
	return list, nil
}

// currentBatch returns the batch that was started and is not yet flushed. It is empty if there is no such batch.
func (s *Store) currentBatch(ctx context.Context) ([]job.LedgerEntry, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	end, err := s.meta(metaLedgerBatchEnd)
	if errors.Is(err, store.ErrCorrupt) {
		return nil, nil // start a new batch, which reports the same entries again
	}
	if err != nil || end == 0 {
		return nil, err
	}
	return s.ledgerEntries(ctx, job.Order(end), math.MaxInt)
}

// ledgerEntries returns up to limit of the oldest entries whose sequence numbers are at most through.
func (s *Store) ledgerEntries(ctx context.Context, through job.Order, limit int) (list []job.LedgerEntry, err error) {
	all := scan(ctx, s, func(key, value []byte) (e job.LedgerEntry, err error) {
		if !wellFormed(key) {
			return e, s.corrupt.report(key, errMalformed)
		}
		if _, err = s.codec.decode(value, &e); err != nil {
			return e, s.corrupt.report(key, err)
		}
		e.Sequence = job.Order(binary.BigEndian.Uint64(key[1:]))
		return e, nil
	}, []byte{kindLedger})
	for e, err := range all {
		if err != nil {
			return nil, err
		}
		if e.Sequence > through || len(list) == limit {
			break
		}
		list = append(list, e)
	}
	return list, nil
}

// LedgerFlushed removes the current batch and marks its jobs as flushed. It implements store.Ledger. Jobs that have already been
// deleted get no mark.
func (s *Store) LedgerFlushed(ctx context.Context, last job.Order) error {
	s.ledger.batchMu.Lock()
	defer s.ledger.batchMu.Unlock()
	list, err := s.currentBatch(ctx)
	if err != nil {
		return err
	}
	if len(list) == 0 || list[len(list)-1].Sequence != last {
		return store.ErrStale
	}
	c := s.newChange()
	if err := s.removeLedgerBatch(ctx, c, list); err != nil {
		return s.abort(c, err)
	}
	_, err = s.commit(ctx, c)
	return err
}

func (s *Store) removeLedgerBatch(ctx context.Context, c *change, batch []job.LedgerEntry) error {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return err
	}
	defer leave()
	var buf [64]byte
	for _, e := range batch {
		c.singleDelete(appendSequence(buf[:0], e.Sequence))
		err := s.get(appendID(buf[:0], kindJob, e.ID), func([]byte) error { return nil })
		switch {
		case err == nil, errors.Is(err, store.ErrCorrupt):
			c.set(appendID(buf[:0], kindFlushed, e.ID), nil)
		case !errors.Is(err, store.ErrNotFound):
			return err
		}
	}
	c.remove(metaKey(metaLedgerBatchEnd))
	return nil
}

// ClearFlushed deletes the jobs of flushed ledger entries. It implements store.Ledger.
func (s *Store) ClearFlushed(ctx context.Context) (removed int, err error) {
	s.multiLockMu.Lock()
	defer s.multiLockMu.Unlock()
	from := []byte{kindFlushed} // each chunk starts after the previous one
	for {
		ids, err := s.idsFrom(ctx, from, expireChunk)
		if err == nil && len(ids) == 0 && removed > 0 && s.wal.syncMode {
			err = s.Sync(ctx)
		}
		if err != nil || len(ids) == 0 {
			return removed, err
		}
		n, err := s.clearChunk(ctx, ids)
		removed += n
		if err != nil {
			return removed, err
		}
		from = append(appendID(nil, kindFlushed, ids[len(ids)-1]), 0)
	}
}

// idsFrom returns up to limit IDs from the keys of one kind, starting at the key from.
func (s *Store) idsFrom(ctx context.Context, from []byte, limit int) (ids []job.ID, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	it, err := s.iterate(from[:1])
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.SeekGE(from); ok && len(ids) < limit; ok = it.Next() {
		if s.validKey(it.Key()) {
			ids = append(ids, keyID(it.Key()))
		}
	}
	return ids, it.Error()
}

// clearChunk deletes the jobs in ids whose webhook deliveries are not pending, and returns their number.
func (s *Store) clearChunk(ctx context.Context, ids []job.ID) (int, error) {
	c := s.newChange()
	settled, err := s.selectSettled(ctx, c, ids)
	if err != nil {
		return 0, s.abort(c, err)
	}
	if _, err := s.commit(ctx, c); err != nil {
		return 0, err
	}
	return s.deleteJobs(ctx, settled, false)
}

// selectSettled returns the flushed jobs whose webhook deliveries are not pending. It also removes the flushed marks of jobs that
// no longer exist. A corrupt job keeps its mark.
func (s *Store) selectSettled(ctx context.Context, c *change, ids []job.ID) (settled []expiryEntry, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	var buf [64]byte
	for _, id := range ids {
		var st job.State
		_, err := s.getRecord(kindState, id, &st)
		if errors.Is(err, store.ErrNotFound) {
			c.remove(appendID(buf[:0], kindFlushed, id))
			continue
		}
		if err == nil {
			err = s.get(appendTimed(buf[:0], kindExpiry, st.ExpiresAt, id), func([]byte) error { return nil })
		}
		switch {
		case err == nil:
			settled = append(settled, expiryEntry{ms: st.ExpiresAt, id: id})
		case !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt):
			return nil, err
		}
	}
	return settled, nil
}
