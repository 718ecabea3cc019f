package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A restart cancels a job that ends with its client, so its first attempt can start without a write. The store keeps such a job in
// its open attempt, where reads find it, and Finish writes it together with its result. Any other transition writes the job first.

// deferFor is the longest time that a job stays unwritten. A crash forgets the younger jobs, which the next process would cancel.
const deferFor = time.Second

// mayDefer reports whether the insert of a job with an open attempt can be deferred. The ordinary path reports a store's errors.
func (s *Store) mayDefer(j *job.Job, d store.Durability) bool {
	return j.EndsWithClient() && s.effectiveDurability(j, d) == store.Flush && !s.volume.full() && s.volume.failure() == nil && !s.isClosing()
}

// deferInsert adds a job and its open first attempt to memory only.
func (s *Store) deferInsert(j *job.Job, first attempt) store.Inserted {
	open := first.open(job.Entry{Lane: j.Lane(), Order: s.committer.takeSeqs(1), ID: j.ID}, j.Deadline)
	open.unwritten = j
	s.attempts.set(open)
	chans.Notify(s.attempts.deferred)
	return store.Inserted{Entry: open.entry, Durability: store.Flush}
}

// writeDeferredLoop writes the jobs that are still unwritten deferFor after an insert was deferred.
func (s *Store) writeDeferredLoop() {
	for {
		select {
		case <-s.attempts.deferred:
		case <-s.closing:
			return
		}
		select {
		case <-time.After(deferFor):
		case <-s.closing:
			return
		}
		// The job's next transition reports an error, because it tries the same write.
		_ = s.writeDeferred(context.Background(), s.attempts.unwritten("")...)
	}
}

// writeDeferred writes those jobs among ids that are unwritten, as InsertBegun writes any other job.
func (s *Store) writeDeferred(ctx context.Context, ids ...job.ID) error {
	return s.transitionMany(ctx, ids, nil, func(c *change) (_ func(), err error) {
		var written []openAttempt
		for _, id := range ids {
			if open, _ := s.attempts.get(id); open.unwritten != nil {
				order := open.entry.Order
				err = errors.Join(err, s.setJob(c, open.unwritten, order), s.setRecord(c, appendID(nil, kindAttempt, id), &open.attempt, order))
				open.unwritten = nil
				written = append(written, open)
			}
		}
		return func() {
			for _, open := range written {
				s.attempts.set(open)
			}
		}, err
	})
}

// unwritten returns the IDs of the unwritten jobs in ascending order: those of one user, or all if user is "".
func (a *attempts) unwritten(user string) (ids []job.ID) {
	a.mu.RLock()
	for id, open := range a.open {
		if j := open.unwritten; j != nil && (user == "" || j.Request.UserID == user) {
			ids = append(ids, id)
		}
	}
	a.mu.RUnlock()
	slices.SortFunc(ids, compareIDs)
	return ids
}

func compareIDs(a, b job.ID) int { return bytes.Compare(a[:], b[:]) }
