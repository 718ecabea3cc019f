package load

import (
	"testing"
	"time"
)

func TestFillMeter(t *testing.T) {
	const limit = 10_000
	for name, c := range map[string]struct {
		after func(seconds int64) Readings
		want  bool
	}{
		"a slow backlog": {func(s int64) Readings { return Readings{Backlog: Usage{3 * s, limit}, Waiting: int(3 * s)} }, false},
		"a fast backlog": {func(s int64) Readings { return Readings{Backlog: Usage{99 * s, limit}, Waiting: int(99 * s)} }, true},
		"no limit":       {func(s int64) Readings { return Readings{Waiting: int(99 * s)} }, false},
		"a fast backlog behind a fuller one": {
			func(s int64) Readings { return Readings{Backlog: Usage{5000 - s, limit}, Waiting: int(5000 + 99*s)} }, true,
		},
		"a half-full store":    {func(s int64) Readings { return Readings{Store: Usage{limit/2 + s, limit}} }, false},
		"a fast-growing store": {func(s int64) Readings { return Readings{Store: Usage{99 * s, limit}} }, true},
		"half the memory":      {func(int64) Readings { return Readings{Memory: Usage{50, 100}} }, false},
		"nearly all memory":    {func(int64) Readings { return Readings{Memory: Usage{90, 100}} }, true},
	} {
		var m fillMeter
		var got bool
		for s := range int64(10) {
			got = m.observe(time.Unix(1+s, 0), c.after(s))
		}
		if got != c.want {
			t.Errorf("%s: filling is %v", name, got)
		}
	}
}
