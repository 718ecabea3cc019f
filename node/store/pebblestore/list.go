package pebblestore

import (
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

const (
	// maxListScan is how many jobs one List call scans in addition to the query's limit.
	maxListScan = 1000
	// maxListBytes is how many body bytes one List call reads before it ends the page. The page can exceed it by at most one job.
	maxListBytes = 4 << 20
	// maxSkippedBytes is how many bytes of keys and states one List call reads to skip jobs by their status.
	maxSkippedBytes = 16 << 20
)

// List returns a page of jobs, newest first. It implements store.Jobs.
func (s *Store) List(ctx context.Context, q store.Query) (page store.Page, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return store.Page{}, err
	}
	defer leave()
	unwritten := s.attempts.unwritten(q.UserID) // first, so that the iterator has each job that is written meanwhile
	if before := q.UpperBound(); !before.IsZero() {
		unwritten = slices.DeleteFunc(unwritten, func(id job.ID) bool { return compareIDs(id, before) >= 0 })
	}
	it, err := s.listIterator(q)
	if err != nil {
		return store.Page{}, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	states, err := s.iterate([]byte{kindState})
	if err != nil {
		return store.Page{}, err
	}
	defer func() { err = errors.Join(err, states.Close()) }()
	if listing.OnlyEnded(q) {
		states.Last()
	}
	looked, bytes, skipped, last := 0, 0, 0, job.ID{}
	for id := range s.newestFirst(it, unwritten) {
		full := len(page.Jobs) >= q.Limit || looked >= q.Limit+maxListScan || bytes >= maxListBytes || skipped >= maxSkippedBytes
		if looked+skipped > 0 && (full || ctx.Err() != nil) {
			page.Next = last
			return page, context.Cause(ctx)
		}
		if skip, size := s.skipByStatus(states, q, id); skip {
			skipped, last = skipped+idLen+size, id
			continue
		}
		snapshot, err := s.snapshot(id)
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
			return store.Page{}, err
		}
		looked, last = looked+1, id
		if err == nil {
			bytes += bodyBytes(snapshot) + listing.TextBytes(snapshot.Job)
			if q.Matches(snapshot) {
				page.Jobs = append(page.Jobs, snapshot)
			}
		}
	}
	return page, it.Error()
}

// skipByStatus reports whether a job's status excludes it from a query for ended jobs, and returns the size of its state record.
// It moves states backward to that record, so the IDs of successive calls must descend.
func (s *Store) skipByStatus(states *pebble.Iterator, q store.Query, id job.ID) (skip bool, size int) {
	if !listing.OnlyEnded(q) {
		return false, 0
	}
	key := appendID(make([]byte, 0, 2+idLen), kindState, id)
	above := func() bool { return states.Valid() && slices.Compare(states.Key(), key) > 0 }
	if above() && states.Prev() && above() { // one step is usually enough, and cheaper than a seek
		states.SeekLT(append(key, 0))
	}
	if !states.Valid() || !slices.Equal(states.Key(), key) {
		return true, 0
	}
	var state stateSummary
	_, err := s.codec.decode(states.Value(), &state) // snapshot reports a corrupt record
	matches := state.Status.Ended() && (q.Status == "" || q.Status == state.Status)
	return err == nil && !matches, len(states.Value())
}

// newestFirst merges the job IDs of an iterator with others, which are in ascending order. It yields each ID once.
func (s *Store) newestFirst(it *pebble.Iterator, others []job.ID) iter.Seq[job.ID] {
	return func(yield func(job.ID) bool) {
		yieldOthersAbove := func(floor job.ID) bool {
			for ; len(others) > 0 && compareIDs(others[len(others)-1], floor) >= 0; others = others[:len(others)-1] {
				if id := others[len(others)-1]; id != floor && !yield(id) {
					return false
				}
			}
			return true
		}
		for ok := it.Last(); ok; ok = it.Prev() {
			if !s.validKey(it.Key()) {
				continue
			}
			if id := keyID(it.Key()); !yieldOthersAbove(id) || !yield(id) {
				return
			}
		}
		yieldOthersAbove(job.ID{})
	}
}

// bodyBytes returns the combined size of a job's request and response bodies.
func bodyBytes(x job.Snapshot) int {
	n := len(x.Job.Request.Body)
	if x.State.Result != nil {
		n += len(x.State.Result.Body)
	}
	return n
}

// listIterator returns an iterator over the candidate jobs of a query. Each key ends in a job ID.
func (s *Store) listIterator(q store.Query) (*pebble.Iterator, error) {
	prefix := []byte{kindJob}
	if listing.OnlyEnded(q) { // every ended job has a state record, and most queued jobs have none
		prefix = []byte{kindState}
	}
	if q.UserID != "" {
		hash := sha256.Sum256([]byte(q.UserID))
		prefix = append([]byte{kindUser}, hash[:16]...)
	}
	upper := prefixEnd(prefix)
	if before := q.UpperBound(); !before.IsZero() {
		upper = append(prefix[:len(prefix):len(prefix)], before[:]...)
	}
	return s.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: upper})
}
