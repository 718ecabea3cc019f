package replication_test

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// failingStore sends each new job on begun, and fails its insert with the next error from fail.
type failingStore struct {
	*pebblestore.Store
	begun chan *job.Job
	fail  chan error
	// failed is set after the first insert. Later ones succeed.
	failed atomic.Bool
}

func (s *failingStore) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	if s.failed.Swap(true) {
		return s.Store.Insert(ctx, j, d)
	}
	s.begun <- j
	return store.Inserted{}, <-s.fail
}

func (s *failingStore) InsertBegun(ctx context.Context, j *job.Job, _ time.Time, d store.Durability) (store.Inserted, error) {
	return s.Insert(ctx, j, d)
}

// beginFailingInsert starts a node, and returns once it has written a job's claim and copy. The function ends the job's insert.
func (w *world) beginFailingInsert(s client.Submission, env ...string) (_ *member, _ *job.Job, fail func(error)) {
	m, failing := w.member("a", env...), &failingStore{begun: make(chan *job.Job), fail: make(chan error)}
	m.openStore = func(ctx context.Context, o node.StoreOptions) (_ store.Store, err error) {
		failing.Store, err = pebblestore.Open(ctx, pebblestore.Options{Dir: o.Path})
		return failing, err
	}
	m.run()
	w.t.Cleanup(func() { m.stop() })
	m.awaitState("ok")
	rejected := make(chan error)
	go func() { _, err := m.Submit(w.t.Context(), s); rejected <- err }()
	return m, <-failing.begun, func(err error) {
		if failing.fail <- err; <-rejected == nil {
			w.t.Error("a job that was not stored is acknowledged")
		}
	}
}

func TestRepeatIsNoDuplicateOfAFailedInsert(t *testing.T) {
	for _, group := range []string{"default", "other"} {
		t.Run(group, func(t *testing.T) {
			w := newWorld(t)
			s, b := w.job("ada", "k"), w.start("b", sharedKeys, "AQUIFER_REPLICATION_GROUP="+group, "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=2000")
			_, first, fail := w.beginFailingInsert(s, sharedKeys)
			if got, err := b.Submit(t.Context(), s); err == nil {
				t.Errorf("during the insert, a repeat gets %+v", got)
			}
			fail(store.ErrFull)
			if w.field(first.ID.String(), "holder") != "" {
				t.Error("the copy has outlived the claim")
			}
			if got, err := b.Submit(t.Context(), s); err != nil || got.Duplicate {
				t.Errorf("after the insert, a repeat gets %+v, %v", got, err)
			}
			w.awaitWebhooks(1)
			w.checkSentOnce(1)
		})
	}
}

// Without shared idempotency, no claim makes the repeat wait for the end of the insert.
func TestRejectedJobRunsIfARepeatWasCalledItsDuplicate(t *testing.T) {
	for name, stopsCutOff := range map[string]bool{"running": false, "stops without Valkey": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			s, b := w.job("ada", "k"), w.start("b")
			a, first, fail := w.beginFailingInsert(s)
			w.until("the copy has arrived", func() bool { return w.field(first.ID.String(), "holder") != "" })
			s.WithDurability = "replicated"
			if got, err := b.Submit(t.Context(), s); err != nil || got.JobID != first.ID.String() {
				t.Errorf("the repeat gets %+v, %v", got, err)
			}
			if stopsCutOff {
				a.cable.cut()
			}
			if fail(store.ErrFull); stopsCutOff {
				b.stop()
				a.stop()
				a.cable.mend()
				a.openStore = nil
				a.run()
			}
			w.awaitWebhooks(1)
			w.checkSentOnce(1)
		})
	}
}

func TestCrashBeforeTheInsertRunsTheJobOnce(t *testing.T) {
	w := newWorld(t)
	s, b := w.job("ada", "k"), w.start("b", sharedKeys, "AQUIFER_REPLICATION_GROUP=other", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=2000")
	a, first, fail := w.beginFailingInsert(s, sharedKeys)
	a.cable.cut() // neither Valkey nor the disk sees a write after this moment
	disk := t.TempDir()
	if err := os.CopyFS(disk, os.DirFS(a.dir)); err != nil {
		t.Error(err)
	}
	fail(store.ErrClosed)
	a.die()
	if got, err := b.Submit(t.Context(), s); err == nil {
		t.Errorf("while the node is down, a repeat gets %+v", got)
	}
	a.dir, a.openStore = disk, nil
	a.run()
	w.awaitWebhooks(1)
	w.until("the repeat is a duplicate", func() bool { got, _ := b.Submit(t.Context(), s); return got.JobID == first.ID.String() })
	w.checkSentOnce(1)
}
