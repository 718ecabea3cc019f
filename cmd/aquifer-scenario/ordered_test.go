package main

import (
	"testing"
	"time"
)

func TestOvertakes(t *testing.T) {
	sent := func(key string, seconds ...int64) entry {
		e := entry{Key: key}
		for _, s := range seconds {
			e.Calls = append(e.Calls, event{At: time.Unix(s, 0)})
		}
		return e
	}
	for name, c := range map[string]struct {
		entries []entry
		want    int
	}{
		"a repeat of the current job": {[]entry{sent("a.0", 1, 2), sent("a.1", 3)}, 0},
		"another order key":           {[]entry{sent("a.0", 2), sent("b.0", 1)}, 0},
		"swapped":                     {[]entry{sent("a.0", 2), sent("a.1", 1)}, 1},
		"a repeat of an earlier job":  {[]entry{sent("a.0", 1, 3), sent("a.1", 2)}, 1},
	} {
		if got := overtakes(c.entries); len(got) != c.want {
			t.Errorf("%s: got %q, want %d faults", name, got, c.want)
		}
	}
}
