package discovery

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestCacheIsBounded(t *testing.T) {
	c := Cache[int]{Capacity: 10}
	for i := range 100 {
		c.Update(t.Context(), strconv.Itoa(i), func(*int) *int { return &i })
	}
	if got := c.Load("99"); len(c.entries) != 10 || got == nil || *got != 99 {
		t.Errorf("%d entries, the newest is %v", len(c.entries), got)
	}
}

func TestSlowUpdateBlocksOnlyUpdatesOfItsOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, start := Cache[int]{Capacity: 10}, time.Now()
		go c.Update(t.Context(), "slow", func(*int) *int { time.Sleep(time.Minute); return new(1) })
		synctest.Wait()
		c.Update(t.Context(), "other", func(*int) *int { return new(2) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if got := c.Update(ctx, "slow", func(*int) *int { return new(3) }); got != nil || time.Since(start) != time.Second {
			t.Errorf("got %v after %v", got, time.Since(start))
		}
		if got := c.Update(t.Context(), "slow", func(n *int) *int { return new(*n + 10) }); *got != 11 {
			t.Errorf("got %d", *got)
		}
	})
}
