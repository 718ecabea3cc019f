package ctxtime_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

func TestSleepEndsWithItsTimeOrItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		if slept := ctxtime.Sleep(ctx, time.Second); !slept || time.Since(start) != time.Second {
			t.Errorf("Sleep returned %t after %v, want true after 1s", slept, time.Since(start))
		}
		if slept := ctxtime.Sleep(ctx, time.Hour); slept || time.Since(start) != 3*time.Second {
			t.Errorf("Sleep returned %t after %v, want false after 3s", slept, time.Since(start))
		}
	})
}

func TestEveryKeepsItsIntervalUntilTheContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		start := time.Now()
		var got []time.Duration
		ctxtime.Every(ctx, 3*time.Second, func(ctx context.Context) {
			got = append(got, time.Since(start))
			ctxtime.Sleep(ctx, 500*time.Millisecond)
		})
		if want := []time.Duration{3 * time.Second, 6 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("called at %v, want %v", got, want)
		}
	})
}

func TestRoundsStartAtOnceAndPauseBetween(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began := time.Now()
		var starts []time.Duration
		for range ctxtime.Rounds(ctx, 2*time.Second) {
			starts = append(starts, time.Since(began))
			time.Sleep(time.Second)
		}
		if len(starts) != 2 || starts[0] != 0 || starts[1] != 3*time.Second {
			t.Errorf("rounds started at %v, want 0s and 3s", starts)
		}
	})
}
