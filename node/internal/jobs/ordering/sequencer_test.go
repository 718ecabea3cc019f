package ordering_test

import (
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// rig is a running Sequencer, and its Scheduler.
type rig struct {
	t         *testing.T
	store     *pebblestore.Store
	sequencer *ordering.Sequencer
	jobs      uint64

	mu       sync.Mutex // guards the fields below
	released []job.ID
	failures int // the calls of Unpark that are left to fail
}

func run(t *testing.T, test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db, err := pebblestore.Open(t.Context(), pebblestore.Options{Dir: "db", FS: vfs.NewMem(), MaxBytes: 16 << 20})
		r := &rig{t: t, store: db}
		r.ok(err)
		r.sequencer = ordering.New(ordering.Config{
			Store: db, Scheduler: r, Draining: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
		})
		var running sync.WaitGroup
		running.Go(func() { _ = r.sequencer.Run(t.Context()) })
		t.Cleanup(func() {
			running.Wait()
			r.ok(db.Close())
		})
		test(r)
	})
}

func (r *rig) Wake(time.Time) {}

func (r *rig) Unpark(_ context.Context, j *job.Job) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failures--; r.failures >= 0 {
		return store.ErrFull
	}
	r.released = append(r.released, j.ID)
	return nil
}

func (r *rig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) newJob() *job.Job {
	r.jobs++
	j := &job.Job{Request: job.Request{UserID: "user", OrderKey: "repo", URL: "http://target.test"}}
	binary.BigEndian.PutUint64(j.ID[:], r.jobs)
	j.Request.KeyName = j.ID.String()
	return j
}

func (r *rig) reserve() (*job.Job, func(stored bool)) {
	j := r.newJob()
	_, done, err := r.sequencer.Reserve(r.t.Context(), j)
	r.ok(err)
	return j, done
}

func (r *rig) insert(j *job.Job) {
	_, err := r.store.InsertDelayed(r.t.Context(), j, job.ParkedDueAt, store.Default)
	r.ok(err)
}

func (r *rig) submit() *job.Job {
	j, done := r.reserve()
	r.insert(j)
	done(true)
	return j
}

func (r *rig) endInStore(j *job.Job) {
	_, err := r.store.Finish(r.t.Context(), store.Finish{Job: j, Next: job.State{Status: job.Failed}})
	r.ok(err)
}

func (r *rig) finish(j *job.Job) {
	r.endInStore(j)
	r.sequencer.Finished(j)
}

func (r *rig) wantReleased(want ...job.ID) {
	r.t.Helper()
	<-time.After(5 * time.Second)
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.released, want) {
		r.t.Fatalf("released %v, want %v", r.released, want)
	}
}

func TestNoJobPassesAnInsertInProgress(t *testing.T) {
	run(t, func(r *rig) {
		_, rejectedDone := r.reserve()
		slow, slowDone := r.reserve()
		r.submit()
		rejectedDone(false)
		r.wantReleased()
		r.insert(slow)
		slowDone(true)
		r.wantReleased(slow.ID)
	})
}

func TestNoJobPassesAnEndThatIsNotDurable(t *testing.T) {
	run(t, func(r *rig) {
		first, cancelled, last := r.submit(), r.submit(), r.submit()
		done := r.sequencer.Finishing(cancelled)
		r.endInStore(cancelled)
		r.finish(first)
		r.wantReleased()
		r.sequencer.Finished(cancelled)
		done()
		r.wantReleased(last.ID)
	})
}

func TestFailedReleaseIsRetriedAndAnIdleKeyForgotten(t *testing.T) {
	run(t, func(r *rig) {
		r.failures = 3
		first, second := r.submit(), r.submit()
		r.finish(first)
		r.wantReleased(second.ID)
		r.finish(second)
		synctest.Wait()
		if status, kept := r.sequencer.Status(first.Request.OrderHash()); kept {
			r.t.Errorf("the key is kept as %+v", status)
		}
	})
}

func TestRecoverySkipsAJobThatAnOlderReleaseHasEnded(t *testing.T) {
	run(t, func(r *rig) {
		ended, next := r.newJob(), r.newJob()
		ended.OrderSeq, next.OrderSeq = 1<<60, 1<<60+1 // from a clock that was ahead
		r.insert(ended)
		r.insert(next)
		ended.Request.OrderKey = ""
		r.endInStore(ended)
		r.ok(r.sequencer.Recover(r.t.Context()))
		later := r.submit()
		r.wantReleased(next.ID)
		r.finish(next)
		r.wantReleased(next.ID, later.ID)
	})
}

func TestFullKeyRejectsOnlyItsOwnJobs(t *testing.T) {
	run(t, func(r *rig) {
		first := r.submit()
		for range job.MaxJobsPerOrderKey - 1 {
			r.reserve()
		}
		j := r.newJob()
		if _, _, err := r.sequencer.Reserve(r.t.Context(), j); !fault.Is(err, fault.Overloaded) {
			r.t.Errorf("a job beyond the limit got %v", err)
		}
		j.Request.UserID = "other"
		if parked, _, err := r.sequencer.Reserve(r.t.Context(), j); parked || err != nil {
			r.t.Errorf("another user's job: parked %v, %v", parked, err)
		}
		r.finish(first)
		r.reserve()
	})
}

// slowPeers takes a second to find that any key but free waits for another node.
type slowPeers struct{ free job.OrderHash }

func (slowPeers) MayAccept(context.Context, *job.Job) (ordering.Span, error) {
	return ordering.Span{}, nil
}

func (slowPeers) MayAdvance(context.Context, job.OrderHash, []job.ID) bool { return true }

func (p slowPeers) MayStart(ctx context.Context, e store.OrderEntry) (job.ID, bool) {
	if e.Key == p.free {
		return job.ID{}, true
	}
	ctxtime.Sleep(ctx, time.Second)
	return job.ID{1}, false
}

func TestPollingKeysDelayNoOtherKey(t *testing.T) {
	run(t, func(r *rig) {
		r.sequencer.Peers = slowPeers{r.newJob().Request.OrderHash()}
		first, second := r.submit(), r.submit()
		for range 2000 {
			j := r.newJob()
			j.Request.OrderKey, j.OrderSeq = j.ID.String(), 1
			r.insert(j)
			r.sequencer.Changed(j)
		}
		time.Sleep(10 * time.Second)
		r.finish(first)
		r.wantReleased(second.ID)
	})
}
