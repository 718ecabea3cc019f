package regions_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestJobKeepsItsEntrysRetriesInAnotherRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		w.target.Reply(nodetest.Status(404))
		id := w.submit(w.ams[0], "event")
		time.Sleep(40 * time.Second) // more attempts than the default allows
		w.retire()
		time.Sleep(40 * time.Second)
		w.target.Reply(nodetest.Text("done"))
		w.finish(id)
		if got := w.hooks.Of(id)[0].Message.Body; got != "done" {
			t.Errorf("the job has completed with %q", got)
		}
	}, func(c *node.Config) {
		entry := &c.Targets.Default
		entry.MaxRetries, entry.HasMaxRetries, entry.Require2xx = -1, true, true
	})
}

func TestLargeWebhookMovesWholeToAnotherRegion(t *testing.T) {
	eachSize(t, func(t *testing.T, w *world) {
		body := fixture.Numbered(1 << 20)
		w.target.Reply(nodetest.Text(body))
		w.hooks.Reply(nodetest.Status(500))
		id := w.submit(w.ams[0], "report")
		time.Sleep(5 * time.Second)
		w.retire()
		before := len(w.hooks.Of(id))
		w.hooks.Reply(nodetest.Status(200))
		w.Until(2*time.Minute, "the webhook is sent again", func() bool { return len(w.hooks.Of(id)) > before })
		if got := w.hooks.Of(id)[before].Message.Body; got != body {
			t.Errorf("the webhook has %d of %d bytes", len(got), len(body))
		}
		w.wantRuns(1)
	})
}
