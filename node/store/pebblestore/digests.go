package pebblestore

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

var _ store.Indexer = (*Store)(nil)

// jobKinds are the kinds of key that start with a job's ID and hold nearly all its bytes.
const jobKinds = resultKinds + string(kindJob) + string(kindDigest)

// setDigest adds the digest of an ended job to c.
func (c *change) setDigest(id job.ID, d listing.Digest) {
	var buf [1 + idLen]byte
	c.set(appendID(buf[:0], kindDigest, id), d)
	if d.Unsuccessful() {
		c.set(appendID(buf[:0], kindUnsuccessful, id), d)
	}
}

// replaceDigest is setDigest for a job that may already have a digest.
func (c *change) replaceDigest(x job.Snapshot) {
	var buf [listing.MaxDigestBytes]byte
	d := listing.AppendDigest(buf[:0], x)
	if c.setDigest(x.Job.ID, d); !d.Unsuccessful() {
		c.remove(appendID(nil, kindUnsuccessful, x.Job.ID))
	}
}

// restate adds the new state of an ended job and its digest to c. The job must be locked.
func (s *Store) restate(c *change, x job.Snapshot) error {
	order, err := s.getRecord(kindState, x.Job.ID, new(stateSummary)) // that of the first webhook delivery
	c.replaceDigest(x)
	s.queuedWebhooks.remove(x.Job.ID) // it has the old digest
	return errors.Join(err, s.setRecord(c, appendID(nil, kindState, x.Job.ID), &x.State, order))
}

// Digests implements store.Indexer. It first waits for addDigests.
func (s *Store) Digests(ctx context.Context) iter.Seq2[store.Digest, error] {
	all := scan(ctx, s, func(key, value []byte) (store.Digest, error) {
		if !wellFormed(key) || !listing.Digest(value).Valid() {
			return store.Digest{}, s.corrupt.report(key, errMalformed)
		}
		return listing.Digest(value).Decode(keyID(key)), nil
	}, []byte{kindDigest})
	return func(yield func(store.Digest, error) bool) {
		select {
		case <-s.indexed:
		case <-s.closing:
			yield(store.Digest{}, store.ErrClosed)
			return
		case <-ctx.Done(): // scan reports it
		}
		now := time.Now().UnixMilli()
		for d, err := range all {
			if (err != nil || d.ExpiresAt > now || d.Webhook == job.WebhookPending) && !yield(d, err) {
				return
			}
		}
	}
}

// DiskBytes implements store.Indexer.
func (s *Store) DiskBytes(ctx context.Context, first, last job.ID) (int64, error) {
	return s.diskBytes(ctx, jobKinds, first[:], last[:])
}

// Reclaim implements store.Indexer.
func (s *Store) Reclaim(ctx context.Context, first, last job.ID) error {
	if s.volume.writesBlocked() {
		return errWritesBlocked
	}
	s.volume.compactions.ShortenPause(tablePause)
	return s.compactJobs(ctx, jobKinds, first[:], last[:])
}

// loadIndexed closes s.indexed if every ended job has its digest. Otherwise it deletes all digests, because a release
// without them has written to the store. Such a release reserves sequence numbers without setting metaSequenceCopy.
func (s *Store) loadIndexed() error {
	complete, err := s.meta(metaIndexed)
	reserved, copyErr := s.meta(metaSequenceCopy)
	if err == nil && copyErr == nil && complete == 1 && job.Order(reserved) == s.committer.reservedSeq {
		close(s.indexed)
		return nil
	}
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	return errors.Join(
		b.DeleteRange([]byte{kindDigest}, []byte{kindDigest + 1}, nil),
		b.DeleteRange([]byte{kindUnsuccessful}, []byte{kindUnsuccessful + 1}, nil),
		setMeta(b, metaIndexed, 0), setMeta(b, metaSequenceCopy, uint64(s.committer.reservedSeq)), b.Commit(pebble.NoSync))
}

// addDigests writes the digests of the jobs that ended under v0.12.0 or earlier, while the store serves.
func (s *Store) addDigests() {
	ctx, cancel := s.untilClosing(context.Background())
	defer cancel()
	for {
		err := s.indexAll(ctx)
		if err == nil {
			close(s.indexed)
			return
		}
		if ctx.Err() != nil || errors.Is(err, store.ErrClosed) {
			return
		}
		s.volume.logger.Warn("indexing the finished jobs failed", "error", err)
		if !ctxtime.Sleep(ctx, logInterval) {
			return
		}
	}
}

func (s *Store) indexAll(ctx context.Context) error {
	for from := []byte{kindState}; ; {
		ids, err := s.idsFrom(ctx, from, expireChunk)
		if err == nil {
			err = s.transitionMany(ctx, ids, nil, func(c *change) (func(), error) { return func() {}, s.index(c, ids) })
		}
		if err != nil || len(ids) == 0 {
			return err
		}
		from = append(appendID(nil, kindState, ids[len(ids)-1]), 0)
	}
}

// index adds the digests of the ended jobs among ids to c. Without ids, it marks the index as complete.
func (s *Store) index(c *change, ids []job.ID) error {
	if len(ids) == 0 {
		c.set(metaKey(metaIndexed), []byte{1})
	}
	for _, id := range ids {
		x, err := s.snapshot(id)
		if err != nil && !store.MovedOn(err) {
			return err
		}
		if err == nil && x.State.Status.Ended() {
			c.setDigest(id, listing.AppendDigest(nil, x))
		}
	}
	return nil
}
