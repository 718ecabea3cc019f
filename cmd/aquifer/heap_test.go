package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestCollectorIsLazyOnlyWithLoadAndRoom(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		name                   string
		allocated, live, limit int64
		want                   int
	}{
		{"busy", 100 * mb, 40 * mb, 4000 * mb, 300},
		{"idle", mb, 40 * mb, 4000 * mb, 0},
		{"a machine of 1 GB", 100 * mb, 40 * mb, 557 * mb, 300},
		{"a machine of 512 MB", 100 * mb, 40 * mb, 240 * mb, 100},
		{"a machine of 256 MB", 100 * mb, 25 * mb, 119 * mb, 0},
		{"many streams", 100 * mb, 500 * mb, 4000 * mb, 0},
		{"before the first collection", 100 * mb, 0, 4000 * mb, 0},
	} {
		if got, want := gcPercentFor(c.allocated, c.live, c.limit), max(c.want, gcPercent); got != want {
			t.Errorf("%s: GOGC is %d, want %d", c.name, got, want)
		}
	}
}

func TestCollectorIsLeftAloneWithGOGCOrWithoutALimit(t *testing.T) {
	for limit, environ := range map[int64][]string{0: nil, 4 << 30: {"GOGC=50"}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if (&process{environ: environ}).paceCollector(ctx, limit); ctx.Err() != nil {
				t.Errorf("the collector is paced with the limit %d and %q", limit, environ)
			}
		})
	}
}
