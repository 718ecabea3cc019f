package replication_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// startHandoffCluster starts the members a, b and c, which hand off their jobs when they stop.
func (w *world) startHandoffCluster() (a, b, c *member) {
	const env = "AQUIFER_PEER_SECRET=0123456789abcdef"
	nodes := w.startCluster([]string{"a", "b", "c"}, map[string]string{"a": env, "b": env, "c": env + " AQUIFER_STORE_BACKEND=sqlite"})
	return nodes["a"], nodes["b"], nodes["c"]
}

// awaitCopies waits until a field has a value in the copies of all given jobs.
func (w *world) awaitCopies(ids map[string]string, name, value string) {
	w.t.Helper()
	for _, id := range ids {
		w.until("a copy has "+name+"="+value, func() bool { return w.field(id, name) == value })
	}
}

func TestOlderSnapshotRepeatsNothingThatARetiredNodeHasFinished(t *testing.T) {
	for name, tt := range map[string]struct{ webhooksPending, emptyDisk bool }{
		"jobs, takeover":       {},
		"jobs, empty disk":     {emptyDisk: true},
		"webhooks, takeover":   {webhooksPending: true},
		"webhooks, empty disk": {webhooksPending: true, emptyDisk: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			a, b, c := w.startHandoffCluster()
			a.pause()
			ids := a.submitOwned(20)
			if tt.webhooksPending {
				w.receiverDown.Store(true)
				a.resume()
				w.awaitCopies(ids, "finished", "-1")
			}
			w.Do("SAVE")
			w.receiverDown.Store(false)
			a.resume()
			w.awaitCopies(ids, "finished", "1")
			a.stop()

			// Member c cannot correct the copies in time, and its share of them goes to a node that lacks the jobs.
			c.cable.cut()
			w.Kill()
			w.Restart()
			if tt.emptyDisk {
				a.dir = t.TempDir()
				a.run()
			} else {
				w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
			}
			w.until("the copies are adopted", func() bool { return w.number("EXISTS", prefix+"inbox:a", prefix+"inbox:b") == 0 })
			c.cable.mend()

			for _, id := range ids { // b deletes the unfinished copies if it has seen in time that a had no work left
				w.until("a copy is finished or deleted", func() bool { return w.field(id, "finished") == "1" || w.field(id, "holder") == "" })
			}
			w.checkSentOnce(len(ids))
			w.awaitWebhooks(len(ids))
			for _, id := range ids {
				b.awaitJob(id, job.Completed, job.WebhookDelivered)
			}
		})
	}
}

func TestFinishedJobWinsAfterItsOlderCopyWasAdopted(t *testing.T) {
	for name, loseAll := range map[string]bool{"it is copied last": false, "it is copied first": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			a, b := w.start("a"), w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
			a.pause()
			b.pause()
			id := a.submit(w.job("ada", "k"), "replicated")
			a.cable.cut()
			a.resume()
			a.awaitJob(id, job.Completed, job.WebhookDelivered)
			w.until("b has adopted the job", func() bool { return b.backlog() == 1 })
			if loseAll {
				b.cable.cut()
				w.Do("FLUSHALL")
			}
			a.cable.mend()
			w.until("the copy is finished", func() bool { return w.field(id, "finished") == "1" })
			b.cable.mend()
			w.until("b has dropped the job", func() bool { return b.backlog() == 0 })
			w.checkSentOnce(1)
		})
	}
}

func TestRedeliveryWinsOverThePeersFinishedJob(t *testing.T) {
	w := newWorld(t)
	a, b, _ := w.startHandoffCluster()
	ids := a.submitOwned(2)
	w.awaitCopies(ids, "finished", "1")
	a.stop()
	a.run("AQUIFER_CLUSTER_ENABLED=false") // so that it hands off nothing more
	w.receiverDown.Store(true)
	for _, id := range ids {
		if err := a.RedriveWebhook(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	w.awaitCopies(ids, "finished", "-1")
	a.die()
	w.receiverDown.Store(false)
	if _, err := b.TakeOver(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	w.until("the webhooks have arrived again", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return len(w.webhooks) == 2*len(ids)
	})
	w.checkSentOnce(len(ids))
}
