package batchrun

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

func TestTimeLeft(t *testing.T) {
	steady := func(second int) int { return 2 * second }
	for name, c := range map[string]struct {
		limit    batchwire.Details
		seconds  int
		finished func(second int) int // of 100 lines, of which the node has 50
		want     time.Duration
	}{
		"a quota, before any result":  {batchwire.Details{Limit: "quota", RPS: 2, DrainMS: 5000}, 0, steady, 30 * time.Second},
		"a quota that others share":   {batchwire.Details{Limit: "quota", RPS: 8, DrainMS: 1000}, 10, steady, 40 * time.Second},
		"a ramp, before any result":   {batchwire.Details{Limit: "start_rps", RPS: 10, DrainMS: 5000}, 0, steady, 0},
		"a ramp that still speeds up": {batchwire.Details{Limit: "start_rps", RPS: 10}, 5, func(s int) int { return 1 << s }, 0},
		"a steady pace":               {batchwire.Details{Limit: "max_concurrent", RPS: 300}, 10, steady, 40 * time.Second},
		"a steady pace after a burst": {batchwire.Details{}, 10, func(s int) int { return min(15*s, 28+s) }, 62 * time.Second},
		"a target that is down":       {batchwire.Details{Limit: "rps", RPS: 2, Waiting: batchwire.Unreachable}, 10, func(int) int { return 1 }, 0},
		"a line that is retried":      {batchwire.Details{Waiting: "the target responds with 503"}, 10, steady, 40 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := senderOf(0, 0, c.limit)
			var got Progress
			for second := range c.seconds + 1 {
				s.running[0].RequestCounts.Completed = c.finished(second)
				got = s.progress()
				time.Sleep(time.Second)
			}
			if got.Left != c.want || got.Limit != c.limit.Limit {
				t.Errorf("%s: got %+v, want %v left", name, got, c.want)
			}
		})
	}
}
