package replay

import (
	"testing"
	"time"
)

func TestFullCacheDropsTheOldestValue(t *testing.T) {
	c, now := Cache{TTL: time.Minute, Capacity: 2}, time.Unix(0, 0)
	for i, step := range []struct {
		value string
		isNew bool
	}{{"a", true}, {"b", true}, {"a", false}, {"c", true}, {"b", false}, {"a", true}} {
		if c.Add(step.value, now) != step.isNew || len(c.seen) > 2 {
			t.Errorf("step %d: the cache has %d values", i, len(c.seen))
		}
	}
}
