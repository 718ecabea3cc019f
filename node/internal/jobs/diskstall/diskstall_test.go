package diskstall

import (
	"testing"
	"time"
)

func TestOnlyOneLongOperationIsAStall(t *testing.T) {
	for name, c := range map[string]struct {
		limit, step time.Duration
		ages        []time.Duration // in seconds
		want        string
	}{
		"idle":         {0, Interval, []time.Duration{0, 0, 0, 0, 0, 0, 0}, "......."},
		"stalled":      {0, Interval, []time.Duration{0, 1, 2, 3, 4, 5, 6, 0}, ".....xx."},
		"busy":         {0, Interval, []time.Duration{1, 2, 3, 4, 1, 2, 3, 4, 1, 2}, ".........."},
		"long queue":   {0, Interval, []time.Duration{4, 4, 4, 4, 4, 4, 4, 4}, "........"},
		"suspended":    {0, time.Minute, []time.Duration{0, 60, 120, 0}, "...."},
		"raised limit": {7 * time.Second, Interval, []time.Duration{0, 1, 2, 3, 4, 5, 6, 7}, ".......x"},
	} {
		d, now, got := Detector{Limit: c.limit}, time.Unix(1e9, 0), ""
		for _, age := range c.ages {
			now = now.Add(c.step)
			got += map[bool]string{false: ".", true: "x"}[d.Observe(age*time.Second, now)]
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
