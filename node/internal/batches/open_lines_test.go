package batches

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestDriverSortsTheLinesThatItLooksUp(t *testing.T) {
	current, rerouted := new(job.Job), &job.Job{Request: job.Request{URL: "http://old.test"}}
	for name, c := range map[string]struct {
		line    located
		awaited time.Duration
		want    string
	}{
		"no job":                    {want: "missing open"},
		"on a stopped node":         {awaited: patience, want: "open unseen"},
		"on a node that stays away": {awaited: -time.Second, want: "missing open"},
		"waiting here":              {line: located{job.Snapshot{Job: current}, true}, want: "open"},
		"waiting on a peer":         {line: located{job.Snapshot{Job: current}, false}, want: "open unseen"},
		"waiting for an old URL":    {line: located{job.Snapshot{Job: rerouted}, true}, want: "open stale unseen"},
		"running at an old URL":     {line: located{job.Snapshot{Job: rerouted, State: job.State{Tried: 1}}, true}, want: "open unseen"},
		"ended":                     {line: located{job.Snapshot{Job: current, State: responded(200, answer)}, true}, want: "completed"},
	} {
		d := driverOn(new(fakeNode))
		if c.awaited != 0 {
			d.service.Peers = struct{ Peers }{}
			d.awaitSubmitted()
			d.AwaitUntil = time.Now().Add(c.awaited).UnixMilli()
		}
		if err := d.note(t.Context(), 0, c.line); err != nil {
			t.Fatal(err)
		}
		var sets []string
		for set, size := range map[string]int{
			"open": d.Open.size(), "missing": len(d.missing), "unseen": len(d.unseen), "stale": len(d.stale), "completed": d.Completed,
		} {
			if size > 0 {
				sets = append(sets, set)
			}
		}
		slices.Sort(sets)
		if got := strings.Join(sets, " "); got != c.want {
			t.Errorf("%s: the line is %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyTheLossOfATokenCancelsABatch(t *testing.T) {
	d := driverOn(new(fakeNode))
	for step, c := range []struct{ revoked, stopped bool }{{false, false}, {true, true}, {false, true}} {
		d.service.Revoked = func(string, int64) bool { return c.revoked }
		d.checkToken(t.Context())
		if d.stopped() != c.stopped {
			t.Errorf("step %d: stopped = %t, want %+v", step, d.stopped(), c)
		}
	}
}
