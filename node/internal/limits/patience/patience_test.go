package patience

import (
	"testing"
	"time"
)

func TestLimit(t *testing.T) {
	const s = time.Second
	type hangUp struct{ at, age time.Duration }
	for name, c := range map[string]struct {
		hangUps  []hangUp
		at, want time.Duration
	}{
		"none":               {},
		"two cancellations":  {[]hangUp{{0, 5 * s}, {s, 5 * s}}, s, 0},
		"rare cancellations": {[]hangUp{{0, s}, {20 * s, s}, {40 * s, s}}, 40 * s, 0},
		"timeouts":           {[]hangUp{{0, 2 * s}, {s, 10 * s}, {2 * s, 5 * s}}, 3 * s, 11 * s},
		"after the overload": {[]hangUp{{0, 5 * s}, {s, 5 * s}, {2 * s, 5 * s}}, 13 * s, 0},
		"slow calls":         {[]hangUp{{0, 100 * s}, {50 * s, 100 * s}, {100 * s, 100 * s}}, 150 * s, 110 * s},
		"an old outlier":     {[]hangUp{{0, 12 * s}, {7 * s, s}, {14 * s, s}, {21 * s, s}, {28 * s, s}}, 28 * s, s + s/10},
	} {
		var e Estimate
		start := time.Unix(1, 0)
		for _, h := range c.hangUps {
			e.Record(h.age, start.Add(h.at))
		}
		if got := e.Limit(start.Add(c.at)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
