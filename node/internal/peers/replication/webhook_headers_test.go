package replication_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestNewWebhookHeadersAndDropsReachTheCopy(t *testing.T) {
	for _, outage := range []bool{false, true} {
		inBothPlaces(t, func(t *testing.T, w *world) {
			w.receiverDown.Store(true)
			a := w.start("a")
			id := a.submit(w.job("ada", "hooked"), "replicated")
			a.awaitJob(id, job.Completed, job.WebhookPending)
			a.flush()
			if outage {
				a.cable.cut()
			}
			w.until("no attempt is in flight", func() bool { return a.RedriveWebhookWith(t.Context(), id, map[string]string{"X-Hook": "new"}) == nil })
			if err := a.CancelWebhook(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			if outage {
				a.die()
				a.run()
				w.until("the drop is copied", func() bool { return a.log.count("checked the copies of all jobs") == 2 })
			}
			a.flush()
			a.die()

			w.receiverDown.Store(false)
			if got := w.start("a").awaitJob(id, job.Completed, job.WebhookFailed); got.WebhookHeaders["X-Hook"] != "new" {
				t.Errorf("the restored headers are %v", got.WebhookHeaders)
			}
		})
	}
}
