package webrecords

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// List implements store.Jobs. It merges the web requests into the wrapped store's page.
func (s *Store) List(ctx context.Context, q store.Query) (store.Page, error) {
	web := s.matching(q) // first, so that a request that moves to the store meanwhile is not missed
	page, err := s.Store.List(ctx, q)
	if err != nil || len(web) == 0 {
		return page, err
	}
	web = slices.DeleteFunc(web, func(w job.Snapshot) bool { return compareIDs(w.Job.ID, page.Next) < 0 }) // a later page has those
	slices.SortFunc(web, newestFirst)
	all := append(page.Jobs, web[:min(len(web), q.Limit+1)]...)
	slices.SortStableFunc(all, newestFirst)
	page.Jobs = slices.CompactFunc(all, func(a, b job.Snapshot) bool { return a.Job.ID == b.Job.ID })
	if len(page.Jobs) > q.Limit {
		page.Jobs, page.Next = page.Jobs[:q.Limit], page.Jobs[q.Limit-1].Job.ID
	}
	return page, nil
}

// matching returns the web requests that a query selects, in any order.
func (s *Store) matching(q store.Query) (found []job.Snapshot) {
	now := time.Now().UnixMilli()
	s.mu.RLock()
	defer s.mu.RUnlock()
	for id, r := range s.records {
		afterCursor := q.Before.IsZero() || compareIDs(id, q.Before) < 0
		if afterCursor && !r.expired(now) && q.Matches(r.snapshot()) {
			found = append(found, r.snapshot())
		}
	}
	return found
}

func newestFirst(a, b job.Snapshot) int { return compareIDs(b.Job.ID, a.Job.ID) }

func compareIDs(a, b job.ID) int { return bytes.Compare(a[:], b[:]) }
