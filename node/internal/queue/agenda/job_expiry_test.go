package agenda_test

import (
	"context"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

func TestSweep(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		var all []*job.Job
		for range 20 {
			all = append(all, r.insert(in(0)))
		}
		r.start()
		asleep(time.Hour - time.Second)
		if n := r.removed(); n != 0 {
			t.Errorf("%d are removed too early", n)
		}
		asleep(11 * time.Second)
		if n := r.removed(); n != len(all) {
			t.Errorf("%d are removed", n)
		}
	})
}

// A sweep works a quarter of the time until the next sweep is due, and then works without pausing.
func TestSweepOfMany(t *testing.T) {
	for name, test := range map[string]struct {
		batches    int
		each, want time.Duration
	}{
		"rests":               {3, time.Millisecond, 9 * time.Millisecond},
		"catches up":          {125, 100 * time.Millisecond, 20 * time.Second},
		"after a slow moment": {2, 8 * time.Second, 18 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newFixture(t)
				left, done := test.batches, make(chan struct{})
				r.onExpire = func(limit int) int {
					if left == 0 {
						return 0
					}
					time.Sleep(test.each)
					if left--; left == 0 {
						close(done)
					}
					return limit
				}
				first := time.Now().Add(10 * time.Second)
				r.start()
				select {
				case <-done:
				case <-time.After(time.Hour):
				}
				if got := time.Since(first); got != test.want {
					t.Errorf("the sweep took %v, want %v", got, test.want)
				}
			})
		})
	}
}

func TestSweepEndsEarly(t *testing.T) {
	for name, test := range map[string]struct {
		short int           // of a whole batch
		stop  time.Duration // after the first batch, which is followed by a 3 s pause
	}{
		"with a batch that is not whole": {1, 5 * time.Second},
		"with the agenda, in a rest":     {0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r, batches := newFixture(t), 0
				r.onExpire = func(limit int) int {
					batches++
					time.Sleep(time.Second)
					return limit - test.short
				}
				r.start()
				asleep(11*time.Second + test.stop)
				stopped := time.Now()
				r.halt()
				if took := time.Since(stopped); batches != 1 || took != 0 {
					t.Errorf("%d batches, and %v to stop; want 1, and no time", batches, took)
				}
			})
		})
	}
}

// Expired jobs are still deleted while a full disk prevents jobs from finishing.
func TestSweepContinuesWhileDiskIsFull(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.insert(in(0))
		stuck := make(chan struct{})
		r.fail = func(context.Context, job.Snapshot) error {
			<-stuck
			return nil
		}
		r.start()
		asleep(time.Minute)
		if r.expires < 5 {
			t.Errorf("swept %d times", r.expires)
		}
		close(stuck)
	})
}

func TestSweepFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.disk.SetFault(storetest.Failing("Expire", 2, false))
		r.start()
		asleep(time.Minute)
		if n := r.log.Count("step=expire"); n != 2 || r.expires != 6 {
			t.Errorf("%d lines, swept %d times", n, r.expires)
		}
	})
}
