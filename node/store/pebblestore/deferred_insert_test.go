package pebblestore_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

var flushMode = pebblestore.Options{FlushInterval: 100 * time.Millisecond}

// beginCall inserts the job of a route's call with its first attempt. It has no idempotency key if attached is set.
func beginCall(t *testing.T, s *pebblestore.Store, n int64, attached bool, d store.Durability) (*job.Job, job.Entry) {
	t.Helper()
	time.Sleep(time.Millisecond) // so that the IDs ascend
	j := benchJob(n)
	j.Request.Route, j.Request.Relayed, j.Request.Attached, j.Request.WebhookURL = "api", true, attached, ""
	in, err := s.InsertBegun(t.Context(), j, time.Now(), d)
	if err != nil {
		t.Fatal(err)
	}
	return j, in.Entry
}

func TestWhatOutlastsAProcessOfAKeylessCall(t *testing.T) {
	finish := func(t *testing.T, s *pebblestore.Store, j *job.Job, _ job.Entry) error {
		next, _ := j.Begun().Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: 60_000})
		_, err := s.Finish(t.Context(), store.Finish{Job: j, Next: next})
		return err
	}
	linger := func(*testing.T, *pebblestore.Store, *job.Job, job.Entry) error {
		synctest.Sleep(time.Second)
		return nil
	}
	retry := func(t *testing.T, s *pebblestore.Store, j *job.Job, e job.Entry) error {
		next, _ := j.Begun().Retry(job.Attempt{Number: 1, Status: 429}, time.Now().UnixMilli()+1000)
		return s.Retry(t.Context(), e, next)
	}
	undo := func(t *testing.T, s *pebblestore.Store, j *job.Job, _ job.Entry) error {
		return s.Join(t.Context(), j.ID)
	}
	type step = func(*testing.T, *pebblestore.Store, *job.Job, job.Entry) error
	for name, test := range map[string]struct {
		durability store.Durability
		steps      []step
		want       job.Status // "" if the job is forgotten
		tried      int
	}{
		"just begun":              {store.Default, nil, "", 0},
		"just begun, with a sync": {store.Sync, nil, job.Queued, 1},
		"in flight for a second":  {store.Default, []step{linger}, job.Queued, 1},
		"finished at once":        {store.Default, []step{finish}, job.Completed, 1},
		"finished after a second": {store.Default, []step{linger, finish, linger}, job.Completed, 1},
		"waiting for a retry":     {store.Default, []step{retry, linger}, job.Queued, 1},
		"returned to the queue":   {store.Default, []step{undo, linger}, job.Queued, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := vfs.NewMem()
				s := openOn(t, flushMode, fs)
				j, entry := beginCall(t, s, 1, true, test.durability)
				if got, err := s.Get(t.Context(), j.ID); err != nil || !got.State.Open() || got.State.Order != entry.Order {
					t.Fatalf("after the insert: %+v, %v", got.State, err)
				}
				for _, step := range test.steps {
					if err := step(t, s, j, entry); err != nil {
						t.Fatal(err)
					}
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				s = openOn(t, flushMode, fs)
				defer s.Close()
				expectOnlyJob(t, s, j, test.want, test.tried)
				if _, next := beginCall(t, s, 2, true, store.Default); test.want != "" && next.Order <= entry.Order {
					t.Errorf("sequence number %d follows %d", next.Order, entry.Order)
				}
			})
		})
	}
}

// expectOnlyJob checks the status of a store's only job, or that the store is empty if want is "".
func expectOnlyJob(t *testing.T, s *pebblestore.Store, j *job.Job, want job.Status, tried int) {
	t.Helper()
	got, err := s.Get(t.Context(), j.ID)
	listed := listAll(t, s, store.Query{Limit: 10, UserID: j.Request.UserID})
	if want == "" {
		if !errors.Is(err, store.ErrNotFound) || len(listed) > 0 {
			t.Errorf("got %v and the list %v, want no job", err, listed)
		}
		return
	}
	if err != nil || got.State.Phase() != want || got.State.Tried != tried || len(listed) != 1 {
		t.Errorf("got %+v, %v and the list %v, want %s after %d attempts", got.State, err, listed, want, tried)
	}
	if err := storetest.CheckPlaces(t.Context(), s, []job.ID{j.ID}); err != nil {
		t.Error(err)
	}
}

func listAll(t *testing.T, s *pebblestore.Store, q store.Query) (ids []job.ID) {
	t.Helper()
	for more := true; more; more = !q.Before.IsZero() {
		page, err := s.List(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range page.Jobs {
			ids = append(ids, x.Job.ID)
		}
		q.Before = page.Next
	}
	return ids
}

func TestListMergesUnwrittenJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openOn(t, flushMode, vfs.NewMem())
		defer s.Close()
		var want []job.ID
		var last *job.Job
		for n, attached := range []bool{true, false, true, true, false, false, true} {
			last, _ = beginCall(t, s, int64(n), attached, store.Default)
			want = slices.Insert(want, 0, last.ID)
		}
		for _, limit := range []int{1, 2, 3, 7, 8} {
			if got := listAll(t, s, store.Query{Limit: limit}); !slices.Equal(got, want) {
				t.Errorf("pages of %d: got %v, want %v", limit, got, want)
			}
		}
		if got := listAll(t, s, store.Query{Limit: 8, UserID: last.Request.UserID}); !slices.Equal(got, want[:1]) {
			t.Errorf("one user: got %v, want %v", got, want[:1])
		}
	})
}

func TestCheckpointHasAnUnwrittenJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := openOn(t, flushMode, fs)
		defer s.Close()
		j, _ := beginCall(t, s, 1, true, store.Default)
		if err := s.Checkpoint(t.Context(), "copy"); err != nil {
			t.Fatal(err)
		}
		restored, err := pebblestore.Open(t.Context(), pebblestore.Options{Dir: "copy", FS: fs})
		if err != nil {
			t.Fatal(err)
		}
		defer restored.Close()
		expectOnlyJob(t, restored, j, job.Queued, 1)
	})
}
