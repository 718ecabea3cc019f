package returning_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// stopBothAndStartB stops b just before a, and then starts b as the only member.
func (w *world) stopBothAndStartB() {
	w.b.Leave()
	time.Sleep(200 * time.Millisecond)
	w.a.Stop()
	w.b.Stop()
	w.b.Configure(func(c *node.Config) {
		c.Cluster.Members = slices.DeleteFunc(c.Cluster.Members, func(m string) bool { return m == "a=http://a.test" })
	})
	w.start(w.b)
}

func TestJointStopClearsAnIdleMember(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		run(t, provider, func(_ *testing.T, w *world) {
			w.stopBothAndStartB()
			w.wantSkipped(w.b, job.Queued)
			w.wantSkipped(w.b, job.Completed)
			w.wantResponse(w.b, "DELETE /websocket/transcript?session_id=s", 404, "transcript")
		})
	}
}

func TestJointStopLeavesAMemberWithAJobAway(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		w.a.KeepsWork = true
		w.submit(w.a, "k", "", time.Hour)
		w.stopBothAndStartB()
		w.wantSkipped(w.b, job.Queued, "a")
	})
}
