package pebblestore

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Left iterates over the jobs that still have work to do. It implements store.Upkeep.
func (s *Store) Left(ctx context.Context) iter.Seq2[job.ID, error] {
	places := scan(ctx, s, s.jobOfKey, []byte{kindQueue}, []byte{kindDue}, []byte{kindAttempt})
	return func(yield func(job.ID, error) bool) {
		for id, err := range places {
			if (err != nil || !id.IsZero()) && !yield(id, err) {
				return
			}
		}
	}
}

// jobOfKey returns the job that a queue, retry, offer or attempt key belongs to. It returns zero for the attempt of a job that also has a
// queue entry, so that Left yields each job once.
func (s *Store) jobOfKey(key, value []byte) (job.ID, error) {
	switch {
	case key[0] == kindAttempt:
		var a attempt
		if _, err := s.codec.decode(value, &a); err != nil {
			return job.ID{}, s.corrupt.report(key, err)
		}
		if !a.Unqueued {
			return job.ID{}, nil
		}
		return keyID(key), nil
	case key[0] == kindQueue && len(value) == idLen:
		return job.ID(value), nil
	case (key[0] == kindDue || key[0] == kindOffer) && wellFormed(key):
		return keyID(key), nil
	}
	return job.ID{}, s.corrupt.report(key, errMalformed)
}

// Interrupted returns the attempts that the previous process left open. It implements store.Upkeep.
func (s *Store) Interrupted(ctx context.Context) ([]store.Interrupted, error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return s.attempts.interrupted(), nil
}

// Sync makes all acknowledged writes durable. It implements store.Upkeep.
func (s *Store) Sync(ctx context.Context) error {
	c := s.newChange()
	c.durable = true
	_, err := s.commit(ctx, c)
	return err
}

// usageAge is how long the store's measured size is cached.
const usageAge = 250 * time.Millisecond

// usage caches the store's size, which is too expensive to measure for every request.
type usage struct {
	mu            sync.Mutex // guards all
	bytes, memory int64
	read          time.Time
}

// Usage returns the store's size and sync lag. It implements store.Upkeep. The size excludes the ballast.
func (s *Store) Usage() store.Usage {
	now := time.Now()
	writing := s.committer.lag(now)
	bytes, memory := s.size(now)
	return store.Usage{
		Bytes: bytes, Memory: memory, SyncLag: max(s.wal.lag(now), writing), DiskLag: max(s.wal.diskLag(now), writing),
	}
}

// WriteLag returns how long the oldest unfinished write and sync have waited for the disk. Unlike Usage, it never blocks.
func (s *Store) WriteLag() (write, sync time.Duration) {
	now := time.Now()
	sync = s.wal.diskLag(now)
	// A batch that starts a new WAL waits for a sync of the old one. While syncs succeed, a batch waits only for compactions.
	rotating := min(s.committer.applying.Elapsed(), sync)
	return max(s.committer.lag(now), rotating), sync
}

// size returns the store's size on disk and its memory outside the Go heap. Each new measurement also checks that the directory
// still exists.
func (s *Store) size(now time.Time) (bytes, memory int64) {
	s.usage.mu.Lock()
	defer s.usage.mu.Unlock()
	if s.usage.read.IsZero() || now.Sub(s.usage.read) >= usageAge {
		if leave, err := s.beginRead(context.Background()); err == nil {
			m := s.db.Metrics()
			s.usage.bytes, s.usage.read = int64(m.DiskSpaceUsage()), now
			if offHeap {
				s.usage.memory = m.BlockCache.Size + int64(m.MemTable.Size+m.MemTable.ZombieSize)
			}
			leave()
			s.volume.checkRemoved()
		}
	}
	return s.usage.bytes, s.usage.memory
}

func ignoreNotFound(err error) error {
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}
