package webrecords

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// shortPages is a store whose pages have at most two of its jobs, which are sorted from the newest.
type shortPages struct {
	store.Store
	jobs []job.Snapshot
}

func (s *shortPages) List(_ context.Context, q store.Query) (page store.Page, _ error) {
	for _, j := range s.jobs {
		if len(page.Jobs) == min(q.Limit, 2) {
			page.Next = page.Jobs[len(page.Jobs)-1].Job.ID
			break
		}
		if q.Before.IsZero() || compareIDs(j.Job.ID, q.Before) < 0 {
			page.Jobs = append(page.Jobs, j)
		}
	}
	return page, nil
}

func newRequest() *job.Job {
	time.Sleep(time.Millisecond)
	id, _ := job.IDs{Rand: rand.Reader}.New(time.Now())
	return &job.Job{ID: id, Request: job.Request{Web: true}}
}

func finishOf(j *job.Job, result *job.Result) store.Finish {
	next, _ := job.State{}.Finish(job.End{Status: job.Failed, At: time.Now().UnixMilli(), Keep: time.Hour.Milliseconds(), Result: result})
	return store.Finish{Job: j, Next: next}
}

func TestBudgetDropsOnlyTheOldestFinishedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, unfinished := New(nil, nil), newRequest()
		s.Add(unfinished)
		ids := []job.ID{unfinished.ID}
		for range 4 {
			j := newRequest()
			s.Add(j)
			s.Finish(t.Context(), finishOf(j, &job.Result{Body: make([]byte, maxBytes/3)}))
			ids = append(ids, j.ID)
		}
		for i, want := range []bool{true, false, false, true, true} {
			if _, found := s.Lookup(ids[i]); found != want {
				t.Errorf("record %d: found is %v", i, found)
			}
		}
		time.Sleep(time.Hour)
		if got := s.matching(store.Query{}); len(got) != 1 {
			t.Errorf("%d records are visible after the retention, want the unfinished one", len(got))
		}
	})
}

func TestPagesListEachJobAndWebRequestOnceInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := new(shortPages)
		s := New(jobs, nil)
		var want []job.ID
		for _, where := range "wwwwjjjwbjwwwwwbbjjjjw" { // web, job or both
			j := newRequest()
			want = slices.Insert(want, 0, j.ID)
			if where != 'j' {
				s.Add(j)
			}
			if where != 'w' {
				jobs.jobs = slices.Insert(jobs.jobs, 0, job.Snapshot{Job: j})
			}
		}
		for limit := 1; limit < 8; limit++ {
			var got []job.ID
			for q, more := (store.Query{Limit: limit}), true; more; more = !q.Before.IsZero() {
				page, _ := s.List(t.Context(), q)
				for _, j := range page.Jobs[:min(len(page.Jobs), limit)] {
					got = append(got, j.Job.ID)
				}
				q.Before = page.Next
			}
			if !slices.Equal(got, want) {
				t.Errorf("limit %d: got %v, want %v", limit, got, want)
			}
		}
	})
}

// slowDisk is an Importer whose writes end with the next of its results.
type slowDisk struct {
	results chan error
	writes  atomic.Int64
}

func (d *slowDisk) Import(context.Context, []store.Handed) (int, error) {
	d.writes.Add(1)
	return 1, <-d.results
}

func TestFailedRequestStaysInMemoryUnlessTheDiskTakesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{results: make(chan error, 1)}
		s := New(nil, disk)
		fail := func(wantRecord bool, wantWrites int64) {
			t.Helper()
			f := finishOf(newRequest(), nil)
			f.ReplaceJob = true
			s.Add(f.Job)
			s.Finish(t.Context(), f)
			if _, found := s.Lookup(f.Job.ID); found != wantRecord || disk.writes.Load() != wantWrites {
				t.Errorf("found is %v after %d writes", found, disk.writes.Load())
			}
		}
		fail(true, 1)
		fail(true, 1) // the first write still hangs
		disk.results <- errors.New("timed out")
		disk.results <- store.ErrFull
		fail(true, 2)
		disk.results <- nil
		fail(false, 3)
	})
}
