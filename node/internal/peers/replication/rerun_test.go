package replication_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestRerunKeepsItsKeyAfterTheLossOfItsNode(t *testing.T) {
	for name, c := range map[string]struct {
		env    []string
		holder string // of the original's copy
	}{
		"only copies":         {holder: "a"},
		"shared keys":         {holder: "a", env: []string{"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true"}},
		"another node's copy": {holder: "other"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.start("other", c.env...)
			a := w.start("a", c.env...)
			id := a.submit(w.job("ada", "payment"), "replicated")
			w.awaitCopies(map[string]string{"ada": id}, "finished", "1")
			w.Do("HSET", prefix+"job:"+id, "holder", c.holder)
			rerun, err := a.Redrive(t.Context(), id)
			if err != nil || rerun.Duplicate {
				t.Fatalf("the redrive got %+v, %v", rerun, err)
			}
			a.awaitJob(rerun.JobID, job.Completed, job.WebhookDelivered)
			w.awaitCopies(map[string]string{"ada": rerun.JobID}, "finished", "1")
			a.awaitCopied()
			a.die()
			b := w.start("b", c.env...)
			wantRerun := func(when string) {
				if got, err := b.Submit(t.Context(), w.job("ada", "payment")); err != nil || got.JobID != rerun.JobID {
					t.Errorf("%s the takeover, a repeat got %+v, %v; want %s", when, got, err, rerun.JobID)
				}
			}
			wantRerun("before")
			w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
			w.until("the copies are adopted", func() bool { return b.status().JobsToAdopt == 0 })
			wantRerun("after")
			if c.holder == "a" {
				w.until("the original is marked", func() bool {
					got, _ := b.Get(t.Context(), id)
					return got.RedrivenAs == rerun.JobID
				})
			}
		})
	}
}
