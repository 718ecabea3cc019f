package pebblestore

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/openattempt"
)

// attempts mirrors the open attempts on disk, so that a transition can check its attempt number without a database read.
type attempts struct {
	mu   sync.RWMutex // guards open
	open map[job.ID]openAttempt
	// deferred has a token if an insert was deferred since writeDeferredLoop last looked.
	deferred chan struct{}
}

type openAttempt struct {
	attempt
	entry    job.Entry // the job's queue entry; not stored in the queue if Unqueued is set
	deadline int64     // the job's deadline; used only if Unqueued is set
	// interrupted is true if a previous process began the attempt.
	interrupted bool
	// unwritten is the job, while neither it nor the attempt is on disk. See deferInsert.
	unwritten *job.Job
}

// open returns the in-memory form of the attempt record.
func (a *attempt) open(place job.Entry, deadline int64) openAttempt {
	return openAttempt{attempt: *a, entry: place, deadline: deadline}
}

// applyTo returns the state of a job in which the attempt has begun.
func (o *openAttempt) applyTo(before job.State) job.State {
	state := openattempt.Record(o.attempt).Apply(before)
	state.DueAt, state.Order = 0, o.entry.Order
	return state
}

func newAttempts() *attempts {
	return &attempts{open: make(map[job.ID]openAttempt), deferred: make(chan struct{}, 1)}
}

func (a *attempts) get(id job.ID) (openAttempt, bool) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	o, ok := a.open[id]
	return o, ok
}

func (a *attempts) set(o openAttempt) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open[o.entry.ID] = o
}

func (a *attempts) remove(id job.ID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.open, id)
}

func (a *attempts) interrupted() []store.Interrupted {
	a.mu.RLock()
	defer a.mu.RUnlock()
	var list []store.Interrupted
	for _, o := range a.open {
		if o.interrupted {
			list = append(list, store.Interrupted{Entry: o.entry, Attempt: o.Number, StartedAt: o.StartedAt})
		}
	}
	return list
}

// loadAttempts loads the attempts that the previous process left open.
func (s *Store) loadAttempts() (err error) {
	it, err := s.iterate([]byte{kindAttempt})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for ok := it.First(); ok; ok = it.Next() {
		if !s.validKey(it.Key()) {
			continue
		}
		if err := s.loadAttempt(it.Key(), it.Value()); err != nil && !errors.Is(err, store.ErrCorrupt) {
			return err
		}
	}
	return it.Error()
}

func (s *Store) loadAttempt(key, value []byte) error {
	id := keyID(key)
	j, accepted, err := s.getJob(id)
	if errors.Is(err, store.ErrNotFound) {
		return s.corrupt.report(key, fmt.Errorf("%w: job record is missing", errMalformed))
	}
	if err != nil {
		return fmt.Errorf("open attempt of job %s: %w", id, err)
	}
	place := job.Entry{Lane: j.Lane(), Order: accepted, ID: id}
	var rec attempt
	if place.Order, err = s.codec.decode(value, &rec); err != nil {
		err = s.corrupt.report(key, err)
		place.Order = accepted
		if !s.isUnqueued(place) {
			return err
		}
		rec = attempt{Number: 1, Unqueued: true}
	}
	open := rec.open(place, j.Deadline)
	open.interrupted = true
	s.attempts.set(open)
	return nil
}

// isUnqueued reports whether a job has neither a state record nor a queue entry. Only its attempt record then marks it as
// unfinished.
func (s *Store) isUnqueued(first job.Entry) bool {
	var state job.State
	_, err := s.getRecord(kindState, first.ID, &state)
	return errors.Is(err, store.ErrNotFound) && errors.Is(s.checkQueued(job.Calls, first), store.ErrStale)
}

// enqueueBegun writes the queue entry and the deadline that InsertBegun omitted.
func (c *change) enqueueBegun(open openAttempt) {
	var buf [128]byte
	c.set(appendQueueKey(buf[:0], job.Calls, open.entry.Lane, open.entry.Order), open.entry.ID[:])
	c.setDeadline(open.entry.ID, open.deadline)
}

// iterate returns an iterator over the keys that begin with prefix.
func (s *Store) iterate(prefix []byte) (*pebble.Iterator, error) {
	return s.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
}
