package results_test

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Every command and script meets keys that have moved, keys that have not, and new keys.
func TestKeysAndResultsSurviveAReshard(t *testing.T) {
	t.Parallel()
	shards := slottest.Start(t)
	join := func(name string) *node {
		c := config(shards.Source.URL(), name)
		c.Prefix, c.ResultPrefix = "{slot}key:", "{slot}result:"
		return start(t, c)
	}
	a, b := join("a"), join("b")
	var jobs []*job.Job
	accept := func() {
		for range 10 {
			j := a.job("ada", fmt.Sprint("key-", len(jobs)))
			a.mustClaim(j)
			a.Stored(j)
			jobs = append(jobs, j)
		}
	}
	wantAll := func(status job.Status) {
		t.Helper()
		for _, j := range jobs {
			valkeytest.Until(t, func() error {
				if h := b.Find(t.Context(), j.Request.Key()); h == nil || h.Status != status {
					return fmt.Errorf("%s has %+v", j.Request.KeyName, h)
				}
				return nil
			})
			b.wantDuplicate(b.job("ada", j.Request.KeyName), j, status)
		}
	}
	accept()
	wantAll(job.Queued)
	_, _ = a.Lost(t.Context())

	finish := shards.BeginMove("{slot}")
	accept()
	wantAll(job.Queued)
	abandoned := a.job("ada", "abandoned")
	a.mustClaim(abandoned)
	a.Abandon(t.Context(), abandoned.Request.Key(), abandoned.ID)
	b.mustClaim(b.job("ada", "abandoned"))
	for _, j := range jobs {
		a.Ended(ended(j, "done"), nil)
	}
	wantAll(job.Completed)
	if _, err := a.KeepResults(t.Context(), func(yield func(job.Snapshot, error) bool) {
		for i := 0; i < len(jobs) && yield(ended(jobs[i], "done"), nil); i++ {
		}
	}); err != nil {
		t.Error(err)
	}
	finish()

	wantAll(job.Completed)
	for _, j := range jobs {
		if _, err := (results.Reader{Region: b.Region}).Result(t.Context(), j.Request.Key()); err != nil {
			t.Errorf("the result of %s: %v", j.Request.KeyName, err)
		}
	}
	if lost, err := a.Lost(t.Context()); lost || err != nil {
		t.Errorf("the move counts as a data loss: %v, %v", lost, err)
	}
}
