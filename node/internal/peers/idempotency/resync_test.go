package idempotency

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Failed passes are retried with a capped backoff. After a successful pass, the next data loss is repaired at once.
func TestResyncBacksOffAfterFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unavailable := errors.New("unavailable")
		var down, lostData, fails atomic.Bool
		var mu sync.Mutex // guards passes
		var passes []time.Time
		r := resyncer{
			lost: func(context.Context) (bool, error) {
				if down.Load() {
					return false, unavailable
				}
				return lostData.Swap(false), nil
			},
			publish: func(context.Context) error {
				mu.Lock()
				passes = append(passes, time.Now())
				mu.Unlock()
				if fails.Load() {
					return unavailable
				}
				return nil
			},
		}
		all := func() []time.Time {
			mu.Lock()
			defer mu.Unlock()
			return slices.Clone(passes)
		}
		after := func(d time.Duration) int {
			before := len(all())
			synctest.Sleep(d)
			return len(all()) - before
		}
		down.Store(true)
		fails.Store(true)
		go r.run(t.Context())
		if n := after(time.Hour); n != 0 {
			t.Errorf("%d passes while Valkey is down", n)
		}
		down.Store(false)
		if n := after(time.Hour); n < 60 || n > 70 {
			t.Errorf("%d passes have failed in an hour", n)
		}
		failed := all()
		for i := 2; i < len(failed); i++ {
			before, now := failed[i-1].Sub(failed[i-2]), failed[i].Sub(failed[i-1])
			if now < before || now > maxResyncBackoff+resyncInterval {
				t.Errorf("pass %d comes %v after the one before, and that came after %v", i, now, before)
			}
		}
		fails.Store(false)
		if n := after(2 * maxResyncBackoff); n != 1 {
			t.Errorf("%d passes instead of the one that succeeds", n)
		}
		for range 3 {
			lostData.Store(true)
			if n := after(resyncInterval); n != 1 {
				t.Errorf("%d passes after a loss", n)
			}
		}
		lostData.Store(true)
		fails.Store(true)
		if n := after(4 * resyncInterval); n < 2 {
			t.Errorf("the backoff was not reset: %d passes", n)
		}
	})
}
