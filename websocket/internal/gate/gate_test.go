package gate

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBurstUsesTheStoreFullyAndKeepsItsQueueShort(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		calls                     int
		work, distance, wantQueue time.Duration
	}{
		"near":          {1000, 2 * ms, 0, 32 * ms},
		"distant":       {1000, ms, 80 * ms, 100 * ms},
		"large replies": {100, 125 * ms, 80 * ms, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, start := New(2, 2*time.Second), time.Now()
			var mu sync.Mutex
			var busyUntil, queue time.Duration
			store := func(ctx context.Context) error {
				mu.Lock()
				busyUntil = max(busyUntil, time.Since(start)) + c.work
				wait := busyUntil - time.Since(start)
				queue = max(queue, wait)
				mu.Unlock()
				time.Sleep(wait + c.distance)
				return ctx.Err()
			}
			var wg sync.WaitGroup
			errs := make([]error, c.calls)
			for i := range errs {
				wg.Go(func() { errs[i] = g.Do(t.Context(), store) })
			}
			wg.Wait()
			idle := time.Since(start) - time.Duration(c.calls)*c.work
			if err := errors.Join(errs...); err != nil || queue > c.wantQueue || idle > time.Second {
				t.Errorf("%s: the store had a queue of %v and was idle for %v (%.80v)", name, queue, idle, err)
			}
		})
	}
}

func TestWaitEndsWithItsContextOrTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := New(1, time.Second), time.Now()
		hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() { g.Do(t.Context(), hang) })
		}
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := g.Do(ctx, hang); !errors.Is(err, context.Canceled) || time.Since(start) > 0 {
			t.Errorf("a canceled call returned %v after %v", err, time.Since(start))
		}
		wg.Wait()
		if err := g.Do(t.Context(), func(context.Context) error { return nil }); err != nil || time.Since(start) > 2*time.Second {
			t.Errorf("the next call returned %v after %v", err, time.Since(start))
		}
	})
}
