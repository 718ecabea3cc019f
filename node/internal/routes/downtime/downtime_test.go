package downtime

import (
	"testing"
	"time"
)

func TestPredict(t *testing.T) {
	for name, c := range map[string]struct {
		stops []int
		want  int
	}{
		"no restart":          {nil, 0},
		"the slowest counts":  {[]int{20, 2, 2}, 30},
		"an old one does not": {[]int{20, 2, 2, 2}, 3},
		"under a minute":      {[]int{50}, 59},
		"a night's stop":      {[]int{2, 30_000}, 3},
		"the clock went back": {[]int{-10}, 0},
	} {
		var h History
		now := time.Now()
		for _, seconds := range c.stops {
			h.StoppedAt = now
			now = now.Add(time.Duration(seconds) * time.Second)
			h.Started(now)
			h.Started(now.Add(time.Second)) // after a crash
		}
		if got := h.Predict(); got != time.Duration(c.want)*time.Second {
			t.Errorf("%s: got %v, want %d s", name, got, c.want)
		}
	}
}
