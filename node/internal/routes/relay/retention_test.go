package relay_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

func TestLateWaiterReadsAKeptStreamFromItsStart(t *testing.T) {
	run(t, func(f *fixture) {
		j, body := f.keyed(), pattern(3*window)
		a := f.stream(j)
		f.write(a, body[:2*window])
		late := f.join(j)
		f.write(a, body[2*window:])
		f.End(j.ID, completed(body))
		f.expectBody(late, body)
	})
}

func TestResponseIsRetainedUntilItsTTL(t *testing.T) {
	run(t, func(f *fixture) {
		j, body := f.keyed(), pattern(2*window)
		f.complete(j, body)
		time.Sleep(ttl - time.Second)
		inTime := f.join(j)
		time.Sleep(2 * time.Second)
		f.expectState(f.join(j), relay.State{})
		f.expectBody(inTime, body) // a reader outlasts the retention
		inTime.Leave()
		f.expectMetric("aquifer_spool_bytes", "", 0)
	})
}

func TestResponseThatTheStoreHasIsNotRetained(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.keyed()
		f.complete(j, pattern(window))
		f.expectState(f.join(j), relay.State{})
		f.expectMetric("aquifer_spool_bytes", "", 0)
	})
}

func TestBrokenResponseIsNotRetained(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.keyed()
		f.write(f.stream(j), pattern(2*window))
		f.End(j.ID, brokenOff())
		f.expectState(f.join(j), relay.State{})
		f.expectMetric("aquifer_spool_bytes", "", 0)
	})
}

func TestFullSpoolEvictsTheOldestResponse(t *testing.T) {
	run(t, func(f *fixture) {
		oldest, second, third, body := f.keyed(), f.keyed(), f.keyed(), pattern(3*window)
		f.complete(oldest, body)
		f.complete(second, body)
		f.complete(third, body)
		f.expectState(f.join(oldest), relay.State{})
		f.expectBody(f.join(second), body)
		f.expectBody(f.join(third), body)
		f.expectMetric("aquifer_spool_dropped_total", "evicted", 1)
	})
}

func TestResponseThatCannotBeKeptStillReachesItsClient(t *testing.T) {
	for reason, edit := range map[string]func(*relay.Config){
		"too_large": func(c *relay.Config) { c.Spool.MaxResponseBytes = window },
		"full":      func(c *relay.Config) { c.Spool.FreeBytes = func() (int64, error) { return window, nil } },
	} {
		run(t, func(f *fixture) {
			j, body := f.keyed(), pattern(4*window)
			w := f.join(j)
			a := f.stream(j)
			go func() {
				f.write(a, body)
				if late := f.join(j).State(); !late.Lost {
					f.t.Errorf("%s: a late waiter has the state %+v, want Lost", reason, late)
				}
				f.End(j.ID, completed(body))
			}()
			f.expectBody(w, body)
			f.expectMetric("aquifer_spool_dropped_total", reason, 1)
		}, edit)
	}
}

func TestCloseDropsRetainedResponses(t *testing.T) {
	run(t, func(f *fixture) {
		f.complete(f.keyed(), pattern(2*window))
		f.expectMetric("aquifer_spool_bytes", "", 2*window)
		f.Close()
		f.expectMetric("aquifer_spool_bytes", "", 0)
	})
}
