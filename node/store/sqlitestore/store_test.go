package sqlitestore_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

func TestSyncLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, newPath(t))
		insert(t, s, newJob(1))
		<-time.After(time.Second)
		if u := s.Usage(); u.SyncLag != time.Second || u.DiskLag != time.Second {
			t.Errorf("before the background sync: %+v", u)
		}
		<-time.After(2 * time.Minute) // the first purge writes after a minute, beside the first sync
		if u := s.Usage(); u.SyncLag != 0 {
			t.Errorf("after the background sync: %+v", u)
		}
	})
}

// A write is acknowledged as synced only if the sync succeeded, and a failed sync stops all writes.
func TestFailedSyncFailsTheStore(t *testing.T) {
	for interval, d := range map[time.Duration]store.Durability{0: store.Default, time.Minute: store.Sync} {
		path := newPath(t)
		s, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: path, FlushInterval: interval})
		ok(t, err)
		insert(t, s, newJob(1))
		ok(t, s.BreakSync())
		_, synced := s.Insert(t.Context(), newJob(2), d)
		_, later := s.Insert(t.Context(), newJob(3), store.Flush)
		_, repeated := s.FindKey(t.Context(), newJob(2).Request.Key())
		for _, err := range []error{synced, later, repeated, s.Close()} {
			if !errors.Is(err, store.ErrFailed) {
				t.Fatalf("got %v, want ErrFailed", err)
			}
		}
		<-s.Failed()
		get(t, open(t, path), 1)
	}
}

func TestRemovedFileFailsTheStore(t *testing.T) {
	path := newPath(t)
	s := open(t, path)
	ok(t, os.Remove(path))
	if _, err := s.Insert(t.Context(), newJob(1), store.Sync); !errors.Is(err, store.ErrFailed) {
		t.Errorf("got %v, want ErrFailed", err)
	}
}

// SQLite reports its page limit as it reports a full disk.
func TestFullDiskRejectsNewJobsUntilSpaceIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, newPath(t))
		accepted, large := newJob(1), newJob(2)
		large.Request.Body = make([]byte, 200<<10)
		insert(t, s, accepted)
		ok(t, s.Exec(`PRAGMA max_page_count = 40`))
		for _, j := range []*job.Job{large, newJob(3)} {
			if _, err := s.Insert(t.Context(), j, store.Default); !errors.Is(err, store.ErrFull) || !s.Full() {
				t.Fatalf("got %v, want ErrFull", err)
			}
		}
		finish(t, s, accepted)

		ok(t, s.Exec(`PRAGMA max_page_count = 1000`))
		<-time.After(5 * time.Second)
		before := s.Usage().Bytes
		insert(t, s, large)
		grown := s.Usage().Bytes
		finish(t, s, large)
		_, err := s.Expire(t.Context(), time.Now().Add(time.Hour), 10)
		ok(t, err)
		if after := s.Usage().Bytes; grown < before+190<<10 || after > before {
			t.Errorf("the size went from %d to %d, and to %d after expiry", before, grown, after)
		}
	})
}

func TestCorruptRecordIsSkipped(t *testing.T) {
	s := open(t, newPath(t))
	bad := insert(t, s, newJob(1)).ID
	insert(t, s, newJob(2))
	ok(t, s.Exec(`UPDATE jobs SET record = x'ff' WHERE id = ?`, bad[:]))
	if _, err := s.Get(t.Context(), bad); !errors.Is(err, store.ErrCorrupt) {
		t.Errorf("got %v, want ErrCorrupt", err)
	}
	page, err := s.List(t.Context(), store.Query{Limit: 10})
	ok(t, err)
	due, _, err := s.Due(t.Context(), time.Now().Add(2*time.Hour), 1)
	ok(t, err)
	if len(page.Jobs) != 1 || len(due) != 1 || due[0].ID != jobID(2) || len(collect(t, s.Unfinished(t.Context()))) != 1 {
		t.Errorf("listed %+v, due %+v", page.Jobs, due)
	}
}

func TestPinsAndIdentitySurviveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, ctx := newPath(t), t.Context()
		s := open(t, path)
		identity, err := s.Identity(ctx)
		ok(t, err)
		for key := range byte(3) {
			ok(t, s.Pin(ctx, [32]byte{key}, "ams", time.Now().Add(time.Second)))
		}
		ok(t, s.Pin(ctx, [32]byte{1}, "iad", time.Now().Add(time.Hour)))
		ok(t, s.Pin(ctx, [32]byte{2}, "iad", time.Now().Add(time.Hour)))
		ok(t, s.Unpin(ctx, [32]byte{2}))
		ok(t, s.Close())
		<-time.After(time.Second)
		s = open(t, path)
		for key, want := range []string{"", "iad", ""} {
			if got, err := s.Pinned(ctx, [32]byte{byte(key)}); got != want || err != nil {
				t.Errorf("pin %d is %q, %v; want %q", key, got, err, want)
			}
		}
		if again, err := s.Identity(ctx); again != identity || identity == 0 || err != nil {
			t.Errorf("the identity went from %d to %d, %v", identity, again, err)
		}
		_, err = s.Expire(ctx, time.Now(), 1)
		ok(t, errors.Join(err, s.Close()))
		var pins int
		ok(t, rawDatabase(t, path).QueryRowContext(ctx, `SELECT count(*) FROM pins`).Scan(&pins))
		if pins != 1 {
			t.Errorf("%d pins are stored, want 1", pins)
		}
	})
}

// Each iterator must continue correctly on its second page, also when many rows have the same time.
func TestIteratorsCrossPages(t *testing.T) {
	const each = 260
	s, ctx := open(t, newPath(t)), t.Context()
	later := time.Now().Add(time.Hour).UnixMilli()
	var work, finished []store.Handed
	for n := range each {
		work = append(work,
			store.NewHanded(job.Snapshot{Job: newJob(1000 + n)}, nil),
			store.NewHanded(job.Snapshot{Job: newJob(2000 + n), State: job.State{DueAt: later}}, nil))
		finished = append(finished, store.Handed{Job: newJob(3000 + n), State: job.State{Status: job.Completed, ExpiresAt: later}})
	}
	_, err := s.Adopt(ctx, work)
	ok(t, err)
	_, err = s.Import(ctx, finished)
	ok(t, err)
	got := [...]int{
		len(collect(t, s.Waiting(ctx, job.Calls))), len(collect(t, s.Pending(ctx))),
		len(collect(t, s.Finished(ctx))), len(collect(t, s.Left(ctx))),
	}
	if want := [...]int{each, each, each, 2 * each}; got != want {
		t.Errorf("got %v rows, want %v", got, want)
	}
}

func TestImportKeepsExistingJobsAndKeys(t *testing.T) {
	from, to, ctx := open(t, newPath(t)), open(t, newPath(t)), t.Context()
	for n := 1; n <= 3; n++ {
		insert(t, from, newJob(n))
		finish(t, from, newJob(n))
	}
	rival := newJob(9)
	rival.Request.KeyName = "key-2"
	insert(t, to, rival)
	insert(t, to, newJob(3))
	for _, want := range []int{2, 0} {
		if added, err := to.Import(ctx, collect(t, from.Finished(ctx))); added != want || err != nil {
			t.Fatalf("imported %d, %v; want %d", added, err, want)
		}
	}
	for key, want := range map[int]int{1: 1, 2: 9} {
		if holder, err := to.FindKey(ctx, newJob(key).Request.Key()); holder.ID != jobID(want) || err != nil {
			t.Errorf("key %d belongs to %v, %v", key, holder.ID, err)
		}
	}
	if x := get(t, to, 2); x.State.Status != job.Completed || x.Job.Moves != 0 || get(t, to, 3).State.Phase() != job.Queued || to.Ledgered() != 0 {
		t.Errorf("the copy is %+v", x)
	}
}

func TestFinishedJobsWithAKeyComeFirst(t *testing.T) {
	from, to := open(t, newPath(t)), open(t, newPath(t))
	for n := 1; n <= 2; n++ {
		j := newJob(n)
		j.Request.Attached = n == 2
		insert(t, from, j)
		finish(t, from, j)
	}
	for range 2 {
		got := collect(t, from.Finished(t.Context()))
		if _, err := to.Import(t.Context(), got); err != nil || len(got) != 2 || got[0].Job.ID != jobID(1) {
			t.Fatalf("got %+v, %v", got, err)
		}
		from, to = to, from
	}
}
