package usage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// emptyCopies counts the comparisons of more than two days.
type emptyCopies struct {
	Copies
	lostAt time.Time
	long   int
}

func (c *emptyCopies) UsageVersions(_ context.Context, first, last Day) (map[Day]map[uint64]uint64, error) {
	if last-first > 1 {
		c.long++
	}
	return map[Day]map[uint64]uint64{}, nil
}

func (c *emptyCopies) LostSince(at int64) bool {
	return time.Now().After(c.lostAt) && c.lostAt.UnixMilli() > at
}

func TestAllDaysAreComparedAtTheStartAndAfterALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		copies := &emptyCopies{lostAt: time.Now().Add(time.Minute)}
		open(t, newStore(), time.Now()).KeepCopies(ctx, copies, func() bool { return true })
		if copies.long != 2 {
			t.Errorf("all days were compared %d times, want 2", copies.long)
		}
	})
}
