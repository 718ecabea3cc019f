package purge_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
)

func TestSchedule(t *testing.T) {
	for name, c := range map[string]struct {
		cost     int64
		failures int
		deleting bool  // during each purge
		want     []int // the minutes of the first purges within three hours
	}{
		"nothing is deleted":      {want: []int{1}},
		"a failure is retried":    {failures: 2, want: []int{1, 2, 3}},
		"small purges":            {cost: 1 << 20, deleting: true, want: []int{1, 2, 3, 4}},
		"large purges are rarer":  {cost: 150 << 20, deleting: true, want: []int{1, 11, 21, 31}},
		"no pause lasts one hour": {cost: 1 << 40, deleting: true, want: []int{1, 46, 91, 136}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Hour)
				defer cancel()
				s, start := purge.NewSchedule(), time.Now()
				var got []int
				s.Run(ctx, slog.New(slog.DiscardHandler), func(context.Context) (int64, error) {
					if got = append(got, int(time.Since(start).Minutes())); c.deleting {
						s.Deleted()
					}
					if len(got) <= c.failures {
						return 0, errors.New("failed")
					}
					return c.cost, nil
				})
				if got = got[:min(len(got), 4)]; !slices.Equal(got, c.want) {
					t.Errorf("purged at minutes %v, want %v", got, c.want)
				}
			})
		})
	}
}
