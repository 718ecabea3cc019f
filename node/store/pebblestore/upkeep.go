package pebblestore

import (
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Left is store.Upkeep.Left.
func (s *Store) Left(ctx context.Context) iter.Seq2[job.ID, error] {
	places := scan(ctx, s, s.whose, []byte{kindLane}, []byte{kindDue}, []byte{kindAttempt})
	return func(yield func(job.ID, error) bool) {
		for id, err := range places {
			if (err != nil || !id.IsZero()) && !yield(id, err) {
				return
			}
		}
	}
}

// whose returns the job whose place a key is; zero for an attempt of one that has a place besides.
func (s *Store) whose(key, value []byte) (job.ID, error) {
	switch {
	case key[0] == kindAttempt:
		var a attempt
		if _, err := s.codec.decode(value, &a); err != nil {
			return job.ID{}, s.unreadable.note(key, err)
		}
		if !a.Apart {
			return job.ID{}, nil
		}
		return keyID(key), nil
	case key[0] == kindLane && len(value) == idLen:
		return job.ID(value), nil
	case key[0] == kindDue && wellFormed(key):
		return keyID(key), nil
	}
	return job.ID{}, s.unreadable.note(key, errMalformed)
}

// Interrupted is store.Upkeep.Interrupted.
func (s *Store) Interrupted(ctx context.Context) ([]store.Interrupted, error) {
	leave, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return s.attempts.interrupted(), nil
}

// Sync is store.Upkeep.Sync.
func (s *Store) Sync(ctx context.Context) error {
	c := s.newChange()
	c.durable = true
	_, err := s.commit(ctx, c)
	return err
}

// usageAge is how old the reading of the size may be.
const usageAge = 250 * time.Millisecond

// usage is the last reading of the size, which costs too much for every request.
type usage struct {
	mu            sync.Mutex // guards all
	bytes, memory int64
	read          time.Time
}

// Usage is store.Upkeep.Usage. The ballast is not counted.
func (s *Store) Usage() store.Usage {
	now := time.Now()
	writing := s.committer.lag(now)
	bytes, memory := s.size(now)
	return store.Usage{
		Bytes: bytes, Memory: memory, SyncLag: max(s.logs.lag(now), writing), DiskLag: max(s.logs.diskLag(now), writing),
	}
}

// size is how much the store takes on disk, and in memory that the Go runtime does not count.
func (s *Store) size(now time.Time) (bytes, memory int64) {
	s.usage.mu.Lock()
	defer s.usage.mu.Unlock()
	if s.usage.read.IsZero() || now.Sub(s.usage.read) >= usageAge {
		if leave, err := s.read(context.Background()); err == nil {
			m := s.db.Metrics()
			s.usage.bytes, s.usage.read = int64(m.DiskSpaceUsage()), now
			if beyondHeap {
				s.usage.memory = m.BlockCache.Size + int64(m.MemTable.Size+m.MemTable.ZombieSize)
			}
			leave()
			s.volume.missing()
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

// fillFilter fills the key filter at the start and whenever it is worn out, until the store closes.
func (s *Store) fillFilter() {
	for {
		select {
		case <-s.closing:
			return
		case <-s.filter.refill:
		}
		for room := s.filterRoom(); ; room *= 4 {
			keys, err := s.fillOnce(room)
			if err != nil {
				// The store closes or has failed; the filter stays as it is, which costs only time.
				return
			}
			if keys <= room/2 {
				s.filter.end(room - keys)
				break
			}
		}
	}
}

// filterRoom is for how many keys a filter should be made, by the size of the key index on disk. An entry
// takes at least 64 bytes there, which do not compress.
func (s *Store) filterRoom() int {
	room := filterKeys
	leave, err := s.read(context.Background())
	if err != nil {
		return room
	}
	defer leave()
	size, err := s.db.EstimateDiskUsage([]byte{kindKey}, []byte{kindKey + 1})
	for err == nil && uint64(room/2) < size/64 {
		room *= 4
	}
	return room
}

// fillOnce fills a filter made for so many keys, and returns how many there are; it may stop early when
// they are too many.
func (s *Store) fillOnce(room int) (keys int, err error) {
	ctx := context.Background()
	leave, err := s.read(ctx)
	if err != nil {
		return 0, err
	}
	defer leave()
	var it *pebble.Iterator
	var iterErr error
	c := s.newChange()
	c.visible = func() {
		s.filter.begin(room)
		it, iterErr = s.iterate([]byte{kindKey})
	}
	_, err = s.commit(ctx, c)
	if it == nil {
		return 0, errors.Join(err, iterErr)
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	chunk := make([]job.KeyHash, 0, 1024)
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok && keys <= room/2; ok = it.Next() {
		if keys++; s.isClosing() {
			return 0, store.ErrClosed
		}
		if !s.readable(it.Key()) {
			continue
		}
		if chunk = append(chunk, job.KeyHash(it.Key()[1:])); len(chunk) == cap(chunk) {
			s.filter.fill(chunk)
			chunk = chunk[:0]
		}
	}
	s.filter.fill(chunk)
	return keys, it.Error()
}
