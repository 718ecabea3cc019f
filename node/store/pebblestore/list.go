package pebblestore

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/listing"
)

const (
	// maxListScan is how many jobs one List call scans in addition to the query's limit.
	maxListScan = 1000
	// maxListBytes is how many body bytes one List call reads before it ends the page. The page can exceed it by at most one job.
	maxListBytes = 4 << 20
	// maxSkippedBytes is how many bytes of keys and values one List call passes to skip jobs by their digests.
	maxSkippedBytes = 64 << 20
	// maxSortedBacklog is the largest backlog that a List call sorts. It finds a larger one among all jobs.
	maxSortedBacklog = 8192
)

// List returns a page of jobs, newest first. It implements store.Jobs.
func (s *Store) List(ctx context.Context, q store.Query) (page store.Page, err error) {
	leave, err := s.beginRead(ctx)
	if err != nil {
		return store.Page{}, err
	}
	defer leave()
	c, err := s.candidatesOf(ctx, q)
	defer func() { err = errors.Join(err, c.close()) }()
	if err != nil {
		return store.Page{}, err
	}
	looked, bytes, last := 0, 0, job.ID{}
	for id := range s.newestFirst(c.index, c.others) {
		full := len(page.Jobs) >= q.Limit || looked >= q.Limit+maxListScan || bytes >= maxListBytes || c.skipped >= maxSkippedBytes
		if looked+c.skipped > 0 && (full || ctx.Err() != nil) {
			page.Next = last
			return page, context.Cause(ctx)
		}
		if last = id; c.skips(&q, id) {
			continue
		}
		snapshot, err := s.snapshot(id)
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
			return store.Page{}, err
		}
		if looked++; err == nil {
			bytes += bodyBytes(snapshot) + listing.TextBytes(snapshot.Job)
			if q.Matches(snapshot) {
				page.Jobs = append(page.Jobs, snapshot)
			}
		}
	}
	return page, c.index.Error()
}

// candidates are the jobs that may match a query: those of index, whose keys end in job IDs, and others.
type candidates struct {
	index  *pebble.Iterator
	others []job.ID // in ascending order
	// digests is nil if no job can be skipped. It is index itself if that has the digests.
	digests *pebble.Iterator
	skipped int // in bytes
}

// candidatesOf chooses the smallest index that has all matches of a query. The caller must close it, even after an error.
func (s *Store) candidatesOf(ctx context.Context, q store.Query) (c candidates, err error) {
	c.others = s.attempts.unwritten(q.UserID) // first, so that the iterator has each job that is written meanwhile
	useDigests := listing.Filters(q) && chans.Poll(s.indexed)
	prefix := []byte{kindJob}
	switch {
	case q.UserID != "" && q.Hints.Group != "":
		group := job.HashGroup(q.UserID, q.Hints.Group)
		prefix = groupPrefix(kindMember, group)
		if c.others, err = s.FollowersOf(ctx, group); err != nil {
			return c, err
		}
	case q.UserID != "":
		prefix = appendUser(nil, q.UserID, job.ID{})[:1+userLen]
	case useDigests:
		if prefix[0], err = s.indexFor(ctx, q, &c); err != nil {
			return c, err
		}
	}
	upper := prefixEnd(prefix)
	if before := q.UpperBound(); !before.IsZero() {
		upper = slices.Concat(prefix, before[:])
		c.others = slices.DeleteFunc(c.others, func(id job.ID) bool { return compareIDs(id, before) >= 0 })
	}
	c.index, err = s.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: upper})
	switch {
	case err != nil || !useDigests:
	case prefix[0] == kindDigest || prefix[0] == kindUnsuccessful:
		c.digests = c.index
	default:
		if c.digests, err = s.iterate([]byte{kindDigest}); err == nil {
			c.digests.Last()
		}
	}
	return c, err
}

// indexFor returns the kind of key that has the matches of a filter for all users, after adding the backlog to c.others.
func (s *Store) indexFor(ctx context.Context, q store.Query, c *candidates) (byte, error) {
	kind := kindDigest
	if listing.OnlyUnsuccessful(q) {
		kind = kindUnsuccessful
	}
	if listing.OnlyEnded(q) && !listing.OnlyBacklog(q) {
		return kind, nil
	}
	backlog := c.others
	for id, err := range scan(ctx, s, s.jobOfKey, []byte{kindQueue}, []byte{kindDue}, []byte{kindAttempt}, []byte{kindOffer}) {
		switch {
		case err != nil:
			return 0, err
		case len(backlog) >= maxSortedBacklog && listing.OnlyEnded(q):
			return kind, nil
		case len(backlog) >= maxSortedBacklog:
			return kindJob, nil
		case !id.IsZero():
			backlog = append(backlog, id)
		}
	}
	slices.SortFunc(backlog, compareIDs)
	if c.others = slices.Compact(backlog); listing.OnlyBacklog(q) {
		return kindNone, nil
	}
	return kind, nil
}

// skips reports whether a job's digest, or its lack of one, excludes it from a query. The IDs of successive calls must descend.
func (c *candidates) skips(q *store.Query, id job.ID) bool {
	it := c.digests
	if it == nil {
		return false
	}
	above := func() bool { return it.Valid() && wellFormed(it.Key()) && compareIDs(keyID(it.Key()), id) > 0 }
	if it != c.index && above() && it.Prev() && above() { // one step is usually enough, and cheaper than a seek
		it.SeekLT(append(appendID(make([]byte, 0, 2+idLen), kindDigest, id), 0))
	}
	skip, size := listing.OnlyEnded(*q), idLen
	if it.Valid() && !wellFormed(it.Key()) {
		return false
	}
	if it.Valid() && keyID(it.Key()) == id {
		d := listing.Digest(it.Value())
		skip, size = d.Valid() && !d.MayMatch(q), size+len(d)
	}
	if skip && it != c.index && c.index.Valid() {
		size += len(c.index.Value())
	}
	if skip {
		c.skipped += size
	}
	return skip
}

func (c *candidates) close() (err error) {
	if c.digests != nil && c.digests != c.index {
		err = c.digests.Close()
	}
	if c.index != nil {
		err = errors.Join(err, c.index.Close())
	}
	return err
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
