package replication_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// count returns how many jobs a query lists at the member.
func (m *member) count(q client.Query) (n int) {
	q.Scope = cmp.Or(q.Scope, client.ScopeNode)
	for _, err := range m.List(m.w.t.Context(), q) {
		if err == nil {
			n++
		}
	}
	return n
}

// repair redelivers the failed webhooks and redrives the failed jobs.
func (m *member) repair() (changes int) {
	ctx := m.w.t.Context()
	for _, err := range m.RedriveWebhooks(ctx, client.Query{Webhook: job.WebhookFailed}, nil) {
		if err == nil {
			changes++
		}
	}
	for _, err := range m.RedriveMatching(ctx, client.Query{Status: job.Failed}, client.HeaderChanges{}) {
		if err == nil {
			changes++
		}
	}
	return changes
}

func TestChangesAfterATakeoverWinOverTheOldDisk(t *testing.T) {
	const jobs = 30
	w := newWorld(t)
	a, b, c := w.startHandoffCluster()
	w.receiverDown.Store(true)
	ids := make(map[string]string)
	for i := 0; len(ids) < jobs; i++ {
		s := w.job(fmt.Sprint("user-", i), fmt.Sprint(i))
		if o, _ := a.Owner(t.Context(), s.UserID); o.Local {
			s.URL, s.MaxRetries, s.WebhookMaxRetries = w.receiver.URL, new(0), new(0)
			ids[s.UserID] = a.submit(s, "replicated")
		}
	}
	w.awaitCopies(ids, "finished", "1")
	a.stop()
	for _, m := range []*member{b, c} { // they lose the copies of the handoff, as if a had crashed
		m.stop()
	}
	for _, m := range []*member{b, c} {
		m.dir = t.TempDir()
		m.run()
	}
	w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
	w.until("the copies are adopted", func() bool { return b.count(client.Query{})+c.count(client.Query{}) == jobs })
	w.receiverDown.Store(false)
	if changes := b.repair(); changes != 2*jobs {
		t.Fatalf("%d changes of %d jobs", changes, jobs)
	}
	a.run()
	w.until("the jobs are at their owner", func() bool {
		return a.count(client.Query{Webhook: job.WebhookDelivered}) == 2*jobs && b.count(client.Query{})+c.count(client.Query{}) == 0
	})
	w.awaitCopies(ids, "holder", "a")
	for _, m := range []*member{a, b, c} {
		for _, id := range ids {
			if got := m.awaitJob(id, job.Failed, job.WebhookDelivered); got.RedrivenAs == "" {
				t.Fatalf("at %s, job %s is not redriven", m.id, id)
			}
		}
		if changes := m.repair(); changes != 0 {
			t.Errorf("%s has made %d more changes", m.id, changes)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := len(w.webhooks); got != 3*jobs { // a redelivery, a redrive and its webhook
		t.Errorf("the receiver has accepted %d requests for %d jobs", got, jobs)
	}
}

func TestATakeoverDoesNotRestoreADeletedJob(t *testing.T) {
	w := newWorld(t)
	a, b, c := w.startHandoffCluster()
	ids := a.submitOwned(1)
	w.awaitCopies(ids, "finished", "1")
	a.stop()
	for _, id := range ids {
		if err := b.Delete(t.Context(), id); err != nil { // it is stored for a, which is known to be stopped
			t.Fatalf("the deletion: %v", err)
		}
	}
	w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
	w.awaitCopies(ids, "holder", "")
	if n := b.count(client.Query{}) + c.count(client.Query{}); n != 0 {
		t.Errorf("%d jobs are back", n)
	}
}

// Valkey keeps a busy user on the node that has taken it, although another ranks first.
func TestFinishedJobsFollowTheAssignmentInValkey(t *testing.T) {
	w := newWorld(t)
	const env = "AQUIFER_PEER_SECRET=0123456789abcdef AQUIFER_CLUSTER_PROVIDER=valkey AQUIFER_CLUSTER_MEMBERS= " +
		"AQUIFER_CLUSTER_HEARTBEAT_SECONDS=1 AQUIFER_CLUSTER_ASSIGNMENT_IDLE_SECONDS=600 AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS=10000"
	nodes := w.startCluster([]string{"a", "b"}, map[string]string{"a": env, "b": env})
	a, b := nodes["a"], nodes["b"]
	ids := a.submitOwned(2)
	w.awaitCopies(ids, "finished", "1")
	a.stop()
	for user := range ids {
		b.submit(w.job(user, user+"-later"), "replicated")
	}
	a.run()
	w.until("b has the only copies", func() bool {
		return slices.Equal([]int{a.count(client.Query{}), b.count(client.Query{})}, []int{0, 4})
	})
	w.awaitCopies(ids, "holder", "b")
}
