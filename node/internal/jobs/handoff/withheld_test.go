package handoff_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestUnfinishedJobWithoutItsPayloadStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		a, j := w.nodes["a"], w.job("u")
		j.Request.Withheld = new(job.Withheld)
		_, err := a.Insert(t.Context(), j, store.Default)
		a.ok(err)
		a.add("u", 1)
		w.want(a.drain(time.Minute), handoff.Report{Handed: 1, Left: 1})
	})
}
