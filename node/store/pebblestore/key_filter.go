package pebblestore

import (
	"context"
	"errors"
	"sync"

	"github.com/bits-and-blooms/bloom/v3"
	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	minFilterKeys     = 1 << 18 // capacity of the smallest filter, which takes 0.3 MB
	falsePositiveRate = 0.01    // costs 1.2 bytes per key
)

// keyFilter is a Bloom filter of the idempotency keys in use. It lets most inserts skip the disk lookup, which costs more than
// writing the job. It is built from the key index at startup and rebuilt whenever it reaches its capacity. Until the first build
// finishes, it reports every key as possibly present.
//
// Only the committer calls add and beginRebuild. Each key is therefore either in the database before the rebuild starts, where the
// rebuild reads it, or is passed to add afterwards.
type keyFilter struct {
	rebuild chan struct{} // capacity 1; requests a rebuild

	// mu guards the fields below. Callers test keys while the committer adds them.
	mu        sync.RWMutex
	current   *bloom.BloomFilter // nil until the first build finishes
	building  *bloom.BloomFilter // non-nil during a rebuild
	remaining int                // unused capacity of current, in keys
}

func newKeyFilter() *keyFilter {
	f := &keyFilter{rebuild: make(chan struct{}, 1)}
	f.rebuild <- struct{}{}
	return f
}

// mayContain reports whether the key may be in use. False means that the key is certainly free.
func (f *keyFilter) mayContain(key job.KeyHash) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.current == nil || f.current.Test(key[:])
}

func (f *keyFilter) add(key job.KeyHash) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.building != nil {
		f.building.Add(key[:])
	}
	if f.current == nil {
		return
	}
	f.current.Add(key[:])
	if f.remaining--; f.remaining == 0 {
		chans.Notify(f.rebuild)
	}
}

// beginRebuild starts a new filter with the given capacity.
func (f *keyFilter) beginRebuild(keys int) {
	fresh := bloom.NewWithEstimates(uint(keys), falsePositiveRate)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.building = fresh
}

// addExisting adds keys from the key index to the new filter.
func (f *keyFilter) addExisting(keys []job.KeyHash) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range keys {
		f.building.Add(keys[i][:])
	}
}

// finishRebuild switches to the new filter, which has capacity for room more keys.
func (f *keyFilter) finishRebuild(room int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current, f.building, f.remaining = f.building, nil, room
}

// rebuildFilterLoop builds the key filter at startup and whenever the filter reaches its capacity. It runs until the store closes.
func (s *Store) rebuildFilterLoop() {
	for {
		select {
		case <-s.closing:
			return
		case <-s.filter.rebuild:
		}
		for room := s.filterCapacity(); ; room *= 4 {
			keys, err := s.rebuildFilter(room)
			if err != nil {
				// The store is closing or has failed. Keeping the old filter is safe and only makes lookups slower.
				return
			}
			if keys <= room/2 {
				s.filter.finishRebuild(room - keys)
				break
			}
		}
	}
}

// filterCapacity estimates the capacity for a new filter from the size of the key index on disk. Each entry of the index has at
// least 64 incompressible bytes.
func (s *Store) filterCapacity() int {
	room := minFilterKeys
	leave, err := s.beginRead(context.Background())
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

// rebuildFilter fills a new filter of the given capacity from the key index and returns the number of keys. It stops early once
// the keys exceed half of the capacity.
func (s *Store) rebuildFilter(room int) (keys int, err error) {
	ctx := context.Background()
	leave, err := s.beginRead(ctx)
	if err != nil {
		return 0, err
	}
	defer leave()
	var it *pebble.Iterator
	var iterErr error
	c := s.newChange()
	c.onVisible = func() {
		s.filter.beginRebuild(room)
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
		if !s.validKey(it.Key()) {
			continue
		}
		if chunk = append(chunk, job.KeyHash(it.Key()[1:])); len(chunk) == cap(chunk) {
			s.filter.addExisting(chunk)
			chunk = chunk[:0]
		}
	}
	s.filter.addExisting(chunk)
	return keys, it.Error()
}
