package pebblestore

import (
	"context"
	"crypto/sha256"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxListScan is how many jobs one List call scans in addition to the query's limit.
	maxListScan = 1000
	// maxListBytes is how many body bytes one List call reads before it ends the page. The page can exceed it by at most one job.
	maxListBytes = 4 << 20
)

// List returns a page of jobs, newest first. It implements store.Jobs.
func (s *Store) List(ctx context.Context, q store.Query) (page store.Page, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return store.Page{}, err
	}
	defer leave()
	it, err := s.listIterator(q)
	if err != nil {
		return store.Page{}, err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	looked, bytes := 0, 0
	for ok := it.Last(); ok; ok = it.Prev() {
		if !s.validKey(it.Key()) {
			continue
		}
		id := keyID(it.Key())
		snapshot, err := s.snapshot(id)
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
			return store.Page{}, err
		}
		looked++
		if err == nil {
			bytes += bodyBytes(snapshot)
			if matches(snapshot, q) {
				page.Jobs = append(page.Jobs, snapshot)
			}
		}
		full := len(page.Jobs) >= q.Limit || looked >= q.Limit+maxListScan || bytes >= maxListBytes
		if full || ctx.Err() != nil {
			if it.Prev() {
				page.Next = id
			}
			return page, context.Cause(ctx)
		}
	}
	return page, it.Error()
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

func matches(x job.Snapshot, q store.Query) bool {
	return (q.UserID == "" || q.UserID == x.Job.Request.UserID) &&
		(q.Status == "" || q.Status == x.State.Phase()) &&
		(q.Target == "" || q.Target == x.Job.Lane().Host()) &&
		(q.Webhook == "" || q.Webhook == x.Webhook.Phase())
}
