package replication_test

import (
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func (m *member) submitOrdered(orderKey, key, durability string) string {
	m.w.t.Helper()
	s := m.w.job("user", key)
	s.OrderKey = orderKey
	return m.submit(s, durability)
}

func (w *world) wantUnsent(key string) {
	w.t.Helper()
	if nodes := w.sent()[key]; len(nodes) > 0 {
		w.t.Fatalf("job %s was sent too early by %v", key, nodes)
	}
}

func TestOrderKeyWaitsForTheCopiesOfADeadNode(t *testing.T) {
	w := newWorld(t)
	a, b := w.start("a"), w.start("b")
	a.pause()
	for i := range 3 {
		a.submitOrdered("k", fmt.Sprint("early-", i), "replicated")
	}
	a.die()
	late := b.submitOrdered("k", "late", "replicated")
	b.awaitJob(b.submitOrdered("other", "other", "replicated"), job.Completed, job.WebhookDelivered)
	w.wantUnsent("late")

	w.start("a") // on an empty disk
	b.awaitJob(late, job.Completed, job.WebhookDelivered)
	w.checkSentOnce(5)
	w.until("the index is gone", func() bool {
		keys, err := w.Do("KEYS", prefix+"order:*").AsStrSlice()
		return err == nil && len(keys) == 0
	})
}

func TestSuccessorWaitsUntilTheOutcomeIsAsDurableAsTheAcceptance(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	first, second := a.submitOrdered("copied", "first", "replicated"), a.submitOrdered("copied", "second", "replicated")
	a.cable.cut()
	a.awaitState("unavailable")
	a.resume()
	a.awaitJob(first, job.Completed, job.WebhookDelivered)

	a.submitOrdered("local", "third", "sync")
	a.awaitJob(a.submitOrdered("local", "fourth", "sync"), job.Completed, job.WebhookDelivered)
	w.wantUnsent("second")

	a.cable.mend()
	a.awaitJob(second, job.Completed, job.WebhookDelivered)
	if got := w.field(first, "finished"); got == "0" {
		t.Error("the copy of the first job has not ended")
	}
}

// A node that was frozen through a takeover runs again before its next renewal shows which jobs it has lost.
func TestNodeReleasesNoJobThatWasTakenOver(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	first, second := a.submitOrdered("k", "first", "replicated"), a.submitOrdered("k", "second", "replicated")
	w.number("HSET", prefix+"taken:a", second, "2")
	a.resume()
	a.awaitJob(first, job.Completed, job.WebhookDelivered)
	w.until("the node has read its taken list", func() bool { return w.number("EXISTS", prefix+"taken:a") == 0 })
	w.wantUnsent("second")
}
