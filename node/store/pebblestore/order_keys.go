package pebblestore

import (
	"context"
	"encoding/binary"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var _ store.Orderer = (*Store)(nil)

const (
	orderedPrefixLen = 1 + len(job.OrderHash{})
	orderedLen       = orderedPrefixLen + orderLen + idLen
)

func appendOrdered(b []byte, e store.OrderEntry) []byte {
	b = append(append(b, kindOrdered), e.Key[:]...)
	return append(binary.BigEndian.AppendUint64(b, e.Seq), e.ID[:]...)
}

func (s *Store) parseOrdered(key, value []byte) (store.OrderEntry, error) {
	if len(key) != orderedLen || len(value) != timeLen {
		return store.OrderEntry{}, s.corrupt.report(key, errMalformed)
	}
	return store.OrderEntry{
		Key: job.OrderHash(key[1:]), Seq: binary.BigEndian.Uint64(key[orderedPrefixLen:]), ID: keyID(key),
		ExecuteAfter: int64(binary.BigEndian.Uint64(value)),
	}, nil
}

// setOrdered adds an unfinished job to the index of order keys or of followers, if it waits for other jobs.
func (c *change) setOrdered(j *job.Job) {
	if j.Request.After != "" {
		c.set(appendID(nil, kindOpenFollower, j.ID), nil)
	}
	if j.Request.Ordered() {
		var key, value [orderedLen]byte
		e := store.OrderEntryOf(j)
		c.set(appendOrdered(key[:0], e), binary.BigEndian.AppendUint64(value[:0], uint64(max(e.ExecuteAfter, 0))))
	}
}

// removeOrdered undoes setOrdered.
func (c *change) removeOrdered(j *job.Job) {
	if j.Request.After != "" {
		c.remove(appendID(nil, kindOpenFollower, j.ID))
	}
	if j.Request.Ordered() {
		var key [orderedLen]byte
		c.remove(appendOrdered(key[:0], store.OrderEntryOf(j)))
	}
}

// Ordered returns entries of one order key. It implements store.Orderer.
func (s *Store) Ordered(ctx context.Context, key job.OrderHash, from uint64, limit int) (entries []store.OrderEntry, _ error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	start := appendOrdered(make([]byte, 0, orderedLen), store.OrderEntry{Key: key, Seq: from})
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: prefixEnd(start[:orderedPrefixLen])})
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok && len(entries) < limit; ok = it.Next() {
		if e, err := s.parseOrdered(it.Key(), it.Value()); err == nil {
			entries = append(entries, e)
		}
	}
	return entries, it.Close()
}

// AllOrdered iterates over the index of order keys. It implements store.Orderer.
func (s *Store) AllOrdered(ctx context.Context) iter.Seq2[store.OrderEntry, error] {
	return scan(ctx, s, s.parseOrdered, []byte{kindOrdered})
}

// Reschedule gives a parked job a due time. It implements store.Orderer.
func (s *Store) Reschedule(ctx context.Context, id job.ID, dueAt int64) error {
	_, err := s.transition(ctx, id, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(id)
		if err != nil {
			return nil, err
		}
		if !now.State.Parked() {
			return nil, store.ErrStale
		}
		c.singleDelete(appendDue(nil, job.ParkedDueAt, byte(store.DueCall), id))
		c.removeDelayHint(id, now.State)
		now.State.DueAt = dueAt
		return nil, s.schedule(c, id, now.Job.Lane(), now.State)
	})
	return err
}

// DropOrdered deletes an entry of the index of order keys. It implements store.Orderer.
func (s *Store) DropOrdered(ctx context.Context, e store.OrderEntry) error {
	_, err := s.transition(ctx, e.ID, func(c *change) (func(job.Order), error) {
		now, err := s.snapshot(e.ID)
		if err == nil && !now.State.Phase().Ended() {
			return nil, store.ErrStale
		}
		if store.MovedOn(err) {
			err = nil
		}
		c.remove(appendOrdered(nil, e))
		return nil, err
	})
	return err
}
