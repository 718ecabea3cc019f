package backoff_test

import (
	"math"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

const s = time.Second

func TestDelayDoublesUpToTheLimit(t *testing.T) {
	for _, c := range []struct {
		n                  int
		first, limit, want time.Duration
	}{
		{-1, s, 5 * s, s},
		{0, s, 5 * s, s},
		{2, s, 5 * s, 4 * s},
		{2, s, 4 * s, 4 * s},
		{3, s, 5 * s, 5 * s},
		{0, 9 * s, 5 * s, 5 * s},
		{70, 0, 5 * s, 0},
		{math.MaxInt, s, 5 * s, 5 * s},
		{33, s, backoff.NoLimit, s << 33},
		{34, s, backoff.NoLimit, backoff.NoLimit},
	} {
		if got := backoff.Delay(c.n, c.first, c.limit); got != c.want {
			t.Errorf("Delay(%d, %v, %v) = %v, want %v", c.n, c.first, c.limit, got, c.want)
		}
	}
}

func TestNextGivesTheSequenceOfDelay(t *testing.T) {
	for _, limit := range []time.Duration{s / 2, s, 5 * s, backoff.NoLimit} {
		var got time.Duration
		for n := range 70 {
			got = backoff.Next(got, s, limit)
			if want := backoff.Delay(n, s, limit); got != want {
				t.Fatalf("delay %d under a limit of %v is %v, want %v", n, limit, got, want)
			}
		}
	}
}

func TestJitterAddsAtMostATenth(t *testing.T) {
	for draw, want := range map[float64]time.Duration{-1: 20 * s, 0: 20 * s, math.NaN(): 20 * s, 0.5: 21 * s, 1: 22 * s, 7: 22 * s} {
		if got := backoff.Jitter(20*s, draw); got != want {
			t.Errorf("Jitter(20s, %v) = %v, want %v", draw, got, want)
		}
	}
	if got := backoff.Jitter(backoff.NoLimit-1, 1); got != backoff.NoLimit {
		t.Errorf("the jitter overflowed to %v", got)
	}
}
