package pebblestore

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// withEnded runs a test on a store whose jobs 1 to n have just ended.
func withEnded(t *testing.T, n byte, test func(b *bookkeeper)) {
	synctest.Test(t, func(t *testing.T) {
		b := keepBooks(t, vfs.NewMem())
		defer func() { b.ok(b.Close()) }()
		for i := range n {
			b.end(i + 1)
		}
		test(b)
	})
}

// expire removes ended jobs as if their time were over, and checks how many.
func (b *bookkeeper) expire(limit, want int) {
	b.Helper()
	if n, err := b.Expire(b.Context(), time.Now().Add(time.Hour), limit); n != want || err != nil {
		b.Errorf("%d jobs are removed, want %d: %v", n, want, err)
	}
}

// sweepDuring has a sweep begin when change has been handed to the committer, and before it can be read.
func (b *bookkeeper) sweepDuring(change func() error, want int) {
	var both sync.WaitGroup
	defer both.Wait()
	stopped := make(chan struct{})
	defer close(stopped)
	b.committer.rescue = func() { <-stopped }
	b.committer.wantRescue()
	synctest.Wait()
	both.Go(func() {
		if err := change(); err != nil {
			b.Error(err)
		}
	})
	synctest.Wait()
	both.Go(func() { b.expire(10, want) })
	synctest.Wait()
}

func TestSweepSparesAJobThatIsBeingOwedAgain(t *testing.T) {
	withEnded(t, 2, func(b *bookkeeper) {
		b.sweepDuring(func() error {
			_, err := b.Owe(b.Context(), job.ID{1})
			return err
		}, 1)
		_, err := b.Get(b.Context(), job.ID{1})
		b.ok(err)
	})
}

func TestSweepSparesAKeyThatIsBeingTaken(t *testing.T) {
	withEnded(t, 1, func(b *bookkeeper) {
		old, err := b.Get(b.Context(), job.ID{1})
		b.ok(err)
		time.Sleep(time.Hour)
		heir := &job.Job{ID: job.ID{2}, Request: old.Job.Request}
		b.sweepDuring(func() error {
			_, err := b.Insert(b.Context(), heir, store.Default)
			return err
		}, 1)
		if holder, err := b.Find(b.Context(), heir.Request.Key().Hash()); holder.ID != heir.ID {
			b.Errorf("the key is held by %v, want %v: %v", holder.ID, heir.ID, err)
		}
	})
}

func TestSweepGoesOnWhereItStopped(t *testing.T) {
	withEnded(t, 0, func(b *bookkeeper) {
		b.end(2)
		b.end(3)
		b.expire(1, 1)
		b.end(1)
		b.expire(1, 1)
		if _, err := b.Get(b.Context(), job.ID{1}); err != nil {
			b.Errorf("the sweep has begun at the front again: %v", err)
		}
		b.expire(1, 1)
	})
}

func TestSweepBeginsAnewAfterAnError(t *testing.T) {
	withEnded(t, 2, func(b *bookkeeper) {
		b.expire(1, 1)
		ctx, cancel := context.WithCancel(b.Context())
		cancel()
		if _, err := b.Expire(ctx, time.Now().Add(time.Hour), 1); err == nil {
			b.Fatal("a call that was given up has succeeded")
		}
		b.end(1)
		b.expire(1, 1)
		if _, err := b.Get(b.Context(), job.ID{2}); err != nil {
			b.Errorf("the sweep has gone on where it failed: %v", err)
		}
	})
}

func TestSweepForgetsDeparturesInParts(t *testing.T) {
	withEnded(t, 2, func(b *bookkeeper) {
		leave := func(day int64, n int) {
			b.ok(b.db.Set(appendLeft(nil, day, job.ID{byte(n >> 8), byte(n)}), nil, pebble.NoSync))
		}
		remembered := func(want int) {
			b.Helper()
			if got := len(slices.Collect(b.keys(kindLeft))); got != want {
				b.Errorf("%d departures are remembered, want %d", got, want)
			}
		}
		for n := range forgetChunk + 5 {
			leave(2, n)
		}
		_, err := b.Expire(b.Context(), time.Unix(0, 0), 1) // by a clock that is not set yet
		b.ok(err)
		remembered(forgetChunk + 5)
		b.expire(1, 1)
		remembered(5)
		leave(1, 0) // by a clock that was set back
		b.expire(2, 1)
		remembered(1)
		b.expire(1, 0)
		remembered(0)
	})
}
