package copies_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestResultsReachTheirSessionsAfterAFence(t *testing.T) {
	run(t, "static", 3, func(w *world) {
		var ids []string
		for _, name := range []string{"a", "b", "c", "d", "e", "f"} { // some have their transcripts on other nodes
			if _, err := w.third.Client().Append(w.ctx(), client.SessionName{ID: name}, "m", json.RawMessage("1")); err != nil {
				w.t.Fatal(err)
			}
			toSession := func(s *client.Submission) { s.WebhookURL = "session:" + name }
			ids = append(ids, w.submit(w.job(name, toSession, fixture.DelayedBy(5*time.Second))))
		}
		w.Cut(w.ward, true)
		time.Sleep(40 * time.Second)
		w.Cut(w.ward, false)
		time.Sleep(30 * time.Second)
		for _, id := range ids {
			if got := w.get(w.ward, id).Webhook; got.State != job.WebhookDelivered {
				w.t.Errorf("job %s: got %+v", id, got)
			}
		}
	})
}
