package holder

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// errClosed means that the store cannot use its disk at present.
var errClosed = errors.New("the member cannot keep copies at present")

// copyStore keeps the copies of this node's wards. It is safe for concurrent use.
type copyStore struct {
	fs     vfs.FS
	dir    string
	logger *slog.Logger
	purges *purge.Schedule
	// room is how many bytes the copies may take.
	room atomic.Int64

	mu    sync.Mutex // guards the fields below
	db    *database  // nil while it is closed
	users *sync.WaitGroup
	wards map[string]*ward
}

// ward is the state of one ward.
type ward struct {
	id string
	// sem is a one-slot semaphore that is held for each change, and for each page of a takeover.
	sem    chan struct{}
	record atomic.Pointer[record]
	// renewedAt is when the ward last renewed its lease, or else when the store was opened, in Unix ns.
	renewedAt atomic.Int64
	// heard is set once it has renewed since the store was opened. Before that, its copies may be far behind.
	heard atomic.Bool
	// takeover is the ward's own takeover time, from which it derives its fence.
	takeover atomic.Int64
	watch    atomic.Pointer[watch] // nil before the first survey
}

func newWard(id string, r *record) *ward {
	w := &ward{id: id, sem: make(chan struct{}, 1)}
	w.record.Store(r)
	w.renewedAt.Store(time.Now().UnixNano())
	return w
}

// age returns the time since the ward's last renewal.
func (w *ward) age() time.Duration { return time.Since(time.Unix(0, w.renewedAt.Load())) }

// open opens the database, and reads the wards.
func (s *copyStore) open() error {
	db, err := openDatabase(s.fs, s.dir, s.logger)
	if err != nil {
		return err
	}
	wards := make(map[string]*ward)
	it, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{kindRecord}, UpperBound: []byte{kindRecord + 1}})
	if err != nil {
		return errors.Join(err, db.Close())
	}
	for it.First(); it.Valid() && err == nil; it.Next() {
		id, r := string(it.Key()[1:len(it.Key())-1]), new(record)
		err = cbor.Unmarshal(it.Value(), r)
		wards[id] = newWard(id, r)
	}
	if err = errors.Join(err, it.Close()); err != nil {
		return errors.Join(err, db.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.db, s.users, s.wards = db, new(sync.WaitGroup), wards
	return nil
}

// close waits for the calls of use, and closes the database.
func (s *copyStore) close() {
	s.mu.Lock()
	db, users := s.db, s.users
	s.db, s.wards = nil, nil
	s.mu.Unlock()
	if db != nil {
		users.Wait()
		_ = db.Close() // the next open recovers from the log
	}
}

func (s *copyStore) isOpen() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.db != nil
}

// use keeps the database open during f.
func (s *copyStore) use(f func(*database) error) error {
	s.mu.Lock()
	db, users := s.db, s.users
	if db == nil {
		s.mu.Unlock()
		return errClosed
	}
	users.Add(1)
	s.mu.Unlock()
	defer users.Done()
	if db.failstop.Failure() != nil {
		return errClosed
	}
	return f(db)
}

// ward returns a ward, or nil if the store has no record of it.
func (s *copyStore) ward(id string) *ward {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w := s.wards[id]; w != nil && w.record.Load().Epoch != 0 {
		return w
	}
	return nil
}

// all returns the wards that have a record.
func (s *copyStore) all() []*ward {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(s.wards)), func(w *ward) bool { return w.record.Load().Epoch == 0 })
}

// lock calls f while no other change of a ward runs. The record of an unknown ward is zero.
func (s *copyStore) lock(ctx context.Context, id string, f func(*database, *ward) error) error {
	return s.use(func(db *database) error {
		s.mu.Lock()
		if s.db != db {
			s.mu.Unlock()
			return errClosed
		}
		if s.wards[id] == nil {
			s.wards[id] = newWard(id, new(record))
		}
		w := s.wards[id]
		s.mu.Unlock()
		select {
		case w.sem <- struct{}{}:
			defer func() { <-w.sem }()
			return f(db, w)
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// change locks a ward, and applies f to it atomically.
func (s *copyStore) change(ctx context.Context, id string, f func(*change) error) error {
	return s.lock(ctx, id, func(db *database, w *ward) error { return s.changeLocked(db, w, f) })
}

// changeLocked is change for a caller of lock.
func (s *copyStore) changeLocked(db *database, w *ward, f func(*change) error) error {
	before := w.record.Load()
	c := &change{record: *before, db: db, ward: w, batch: db.NewBatch(), now: time.Now().UnixMilli()}
	defer c.batch.Close()
	if err := f(c); err != nil {
		return err
	}
	switch {
	case c.record == *before:
	case c.Epoch == 0:
		_ = c.batch.Delete(prefixOf(kindRecord, w.id), nil)
	default:
		put(c.batch, prefixOf(kindRecord, w.id), &c.record)
	}
	if c.batch.Empty() {
		return nil
	}
	if err := db.commit(c.batch, c.durable); err != nil {
		return errors.Join(errClosed, err)
	}
	w.record.Store(new(c.record))
	if c.deletes {
		s.purges.Deleted()
	}
	return nil
}

// change is a batch of writes for one ward. Its reads do not see those writes.
type change struct {
	record
	db    *database
	ward  *ward
	batch *pebble.Batch
	now   int64 // in Unix ms
	// durable makes the commit wait for the disk, and deletes makes a purge follow it.
	durable, deletes bool
	// keys holds the entries of the index of idempotency keys that this change has set.
	keys map[string]job.ID
}

func (c *change) key(kind byte, id job.ID) []byte { return keyOf(kind, c.ward.id, id) }

// entry returns the entry of a copy, or nil.
func (c *change) entry(id job.ID) (*entry, error) { return readEntry(c.db, c.ward.id, id) }

func readEntry(db *database, node string, id job.ID) (*entry, error) {
	e := new(entry)
	if found, err := db.decode(keyOf(kindEntry, node, id), e); !found || err != nil {
		return nil, err
	}
	return e, nil
}

// setEntry replaces an entry. old may be nil.
func (c *change) setEntry(id job.ID, old, e *entry) {
	if old != nil {
		c.count(old, -1)
	}
	c.count(e, 1)
	put(c.batch, c.key(kindEntry, id), e)
}

// remove deletes a copy.
func (c *change) remove(id job.ID, e *entry) error {
	if e.Key != "" {
		owner, err := c.ownerOf(e.Key)
		if err != nil {
			return err
		}
		if owner == id {
			_ = c.batch.Delete(append(prefixOf(kindKey, c.ward.id), e.Key...), nil)
		}
	}
	for _, kind := range []byte{kindEntry, kindJob, kindState} {
		_ = c.batch.Delete(c.key(kind, id), nil)
	}
	if e.Sizes[2] > 0 {
		_ = c.batch.Delete(c.key(kindPayload, id), nil)
	}
	c.count(e, -1)
	c.deletes = true
	return nil
}

// ownerOf returns the job that has an idempotency key, or zero.
func (c *change) ownerOf(key string) (job.ID, error) {
	if id, ok := c.keys[key]; ok {
		return id, nil
	}
	return readOwner(c.db, c.ward.id, key)
}

func readOwner(db *database, node, key string) (id job.ID, _ error) {
	value, err := db.get(append(prefixOf(kindKey, node), key...))
	copy(id[:], value)
	return id, err
}

func (c *change) setOwner(key string, id job.ID) {
	if c.keys == nil {
		c.keys = make(map[string]job.ID)
	}
	c.keys[key] = id
	_ = c.batch.Set(append(prefixOf(kindKey, c.ward.id), key...), id[:], nil)
}

// clear deletes all copies. The taken list stays, because the ward may have yet to read it.
func (c *change) clear() {
	if c.Work+c.Finished > 0 {
		c.deleteAll(kindEntry, kindJob, kindState, kindPayload, kindKey)
		c.deletes = true
	}
	c.Work, c.Finished, c.InboxWork, c.InboxFinished, c.Bytes = 0, 0, 0, 0, 0
	c.InSync, c.Complete, c.Partial = false, false, false
}

// forget deletes everything about the ward.
func (c *change) forget() {
	c.clear()
	c.deleteAll(kindTaken, kindCheckpoints)
	c.record = record{}
}

func (c *change) deleteAll(kinds ...byte) {
	for _, kind := range kinds {
		start, end := boundsOf(kind, c.ward.id)
		_ = c.batch.DeleteRange(start, end, nil)
	}
}

// takenAs returns the version of a job on the taken list, or 0.
func (c *change) takenAs(id job.ID) (moves int, err error) {
	if c.Marks > 0 {
		_, err = c.db.decode(c.key(kindTaken, id), &moves)
	}
	return moves, err
}

// markTaken raises the version of a copy by two, which wins over a concurrent handoff, and puts it on the taken list.
// It returns that version. The copy is then in the inbox, so a ward that returns early drops its job and adopts the copy.
func (c *change) markTaken(id job.ID, e *entry) (int, error) {
	listed, err := c.takenAs(id)
	if err != nil || (listed > 0 && listed == e.Moves) {
		return listed, err
	}
	if listed == 0 {
		c.Marks++
	}
	marked := *e
	marked.Moves, marked.Generation = e.Moves+2, 0
	c.setEntry(id, e, &marked)
	put(c.batch, c.key(kindTaken, id), marked.Moves)
	c.durable = true
	return marked.Moves, nil
}
