package replication_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// startCluster starts a static cluster. extra holds further settings by node.
func (w *world) startCluster(ids []string, extra map[string]string) map[string]*member {
	addresses, nodes := make(map[string]string), make(map[string]*member)
	var list []string
	for _, id := range ids {
		addresses[id] = fmt.Sprintf("127.0.0.1:%d", valkeytest.FreePort(w.t))
		list = append(list, id+"=http://"+addresses[id])
	}
	for _, id := range ids {
		nodes[id] = w.start(id, append([]string{
			"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_LISTEN=" + addresses[id], "AQUIFER_CLUSTER_SELF_ADDR=http://" + addresses[id],
			"AQUIFER_CLUSTER_MEMBERS=" + strings.Join(list, ","),
		}, strings.Fields(extra[id])...)...)
	}
	for _, m := range nodes {
		valkeytest.Until(w.t, func() error { return m.Ready(w.t.Context()) })
	}
	return nodes
}

// submitOwned submits n jobs of different users that the node owns, and returns their IDs by user.
func (m *member) submitOwned(n int) map[string]string {
	m.w.t.Helper()
	ids := make(map[string]string)
	for i := 0; len(ids) < n; i++ {
		user := fmt.Sprint("user-", i)
		if o, err := m.Owner(m.w.t.Context(), user); err != nil {
			m.w.t.Fatal(err)
		} else if o.Local {
			ids[user] = m.submit(m.w.job(user, user), "replicated")
		}
	}
	return ids
}

func TestOwnersTakeOverAndTheOldHolderDropsItsJobs(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			w := newWorld(t)
			store := "AQUIFER_STORE_BACKEND=" + backend
			nodes := w.startCluster([]string{"a", "b", "c", "plain"}, map[string]string{"a": store, "b": store, "plain": "AQUIFER_REPLICATION=off"})
			a, b := nodes["a"], nodes["b"]
			a.pause()
			ids := a.submitOwned(30)
			a.die()

			owners := make(map[string]string)
			for user, id := range ids {
				o, _ := b.Owner(t.Context(), user)
				if o.ID == "a" { // until a request has failed
					_, _ = b.Get(t.Context(), id)
					continue
				}
				if owners[user] = o.ID; o.ID == "plain" {
					delete(owners, user)
				} else if again := b.submit(w.job(user, user), ""); again != id {
					t.Errorf("before the takeover, the key has the job %s, want %s", again, id)
				}
			}
			if got, err := b.TakeOver(t.Context(), "a"); err != nil || got.Jobs != len(ids) {
				t.Fatalf("got %+v, %v", got, err)
			}
			w.awaitWebhooks(len(ids))
			for user, owner := range owners {
				if got := w.sent()[user]; got[0] != owner {
					t.Errorf("the job of %s was sent by %v, but its owner is %s", user, got, owner)
				}
			}
			if len(owners) == 0 {
				t.Error("no owner was checked")
			}

			a.run()
			if n := a.backlog(); n != 0 || w.number("EXISTS", prefix+"taken:a") != 0 {
				t.Errorf("the old holder has %d jobs", n)
			}
			w.checkSentOnce(len(ids))
		})
	}
}

func TestNodeThatWasCutOffDropsItsWaitingJobs(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	later := w.job("ada", "later")
	later.DelayMS = 3_600_000
	a.submit(later, "replicated")
	for i := range 300 { // more than a queue keeps in memory
		a.submit(w.job("ada", fmt.Sprint(i)), "replicated")
	}
	a.cable.cut()
	own := a.submit(w.job("ada", "own"), "sync")
	b := w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
	w.awaitWebhooks(300)
	b.stop()
	a.cable.mend()
	w.until("only the job without a copy is left", func() bool { return a.backlog() == 1 })
	a.resume()
	a.awaitJob(own, job.Completed, job.WebhookDelivered)
	w.checkSentOnce(301)
}

func TestReturningNodeDropsItsJobsAfterValkeyHasLostTheTakenList(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	id := a.submit(w.job("ada", "k"), "replicated")
	a.die()
	b := w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
	w.awaitWebhooks(1)
	w.Do("FLUSHALL")
	w.until("the job is copied again", func() bool { return w.field(id, "holder") == "b" })
	b.stop()
	if a.run(); a.backlog() != 0 {
		t.Error("the old holder has kept the job")
	}
}

func TestJobWhoseKeyWasAcceptedAgainStillRuns(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	first := a.submit(w.job("ada", "k"), "replicated")
	a.die()
	b := w.start("b")
	if got, err := b.Submit(t.Context(), w.job("ada", "k")); err != nil || got.JobID != first || !got.Duplicate {
		t.Fatalf("before the takeover, the key got %+v, %v", got, err)
	}
	b.cable.cut()
	second := b.submit(w.job("ada", "k"), "sync")
	b.cable.mend()
	b.awaitState("ok")
	b.awaitJob(first, job.Queued, job.WebhookNone) // from its copy
	if _, err := b.Cancel(t.Context(), first); !fault.Is(err, fault.Unavailable) {
		t.Errorf("before the takeover, a cancellation got %v", err)
	}
	if _, err := b.TakeOver(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if got := b.awaitJob(first, job.Completed, job.WebhookDelivered); got.RedriveOf != second {
		t.Errorf("the adopted job is a rerun of %q, want %s", got.RedriveOf, second)
	}
}

func TestTakeoverRefusesARunningNode(t *testing.T) {
	w := newWorld(t)
	w.start("a")
	w.start("other", "AQUIFER_REPLICATION_GROUP=other")
	b := w.start("b")
	for node, kind := range map[string]fault.Kind{"a": fault.Conflict, "b": fault.Conflict, "other": fault.NotFound} {
		if _, err := b.TakeOver(t.Context(), node); !fault.Is(err, kind) {
			t.Errorf("node %s: got %v, want %s", node, err, kind)
		}
	}
}

func TestTimerStartsAgainAfterAnOutage(t *testing.T) {
	w := newWorld(t)
	w.Do("ZADD", prefix+"nodes", "1", "a") // a lease that lapsed in 1970
	w.start("b")
	w.start("c", "AQUIFER_TAKEOVER_SECONDS=1", "AQUIFER_REPLICATION_GROUP=clock")
	w.Do("ZADD", "aquifer:{clock}:nodes", "1", "a")
	w.until("the short timer has run out", func() bool { return w.number("ZCARD", "aquifer:{clock}:nodes") == 1 })
	if w.number("ZCARD", prefix+"nodes") != 2 {
		t.Error("a node that has just reached Valkey has taken over")
	}
}

func TestHandoffPassesOnTheCopies(t *testing.T) {
	const secret = "AQUIFER_PEER_SECRET=0123456789abcdef "
	for name, holder := range map[string]string{"peer claims them": "b", "peer is cut off": "b", "peer does not replicate": ""} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			extra := map[string]string{"a": secret, "b": secret + "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1 "}
			if holder == "" {
				extra["b"] += "AQUIFER_REPLICATION=off"
			}
			nodes := w.startCluster([]string{"a", "b"}, extra)
			a, b := nodes["a"], nodes["b"]
			a.pause()
			b.pause()
			ids := a.submitOwned(5)
			if name == "peer is cut off" {
				b.cable.cut()
			}
			a.stop()
			for _, id := range ids {
				if got := w.field(id, "holder"); got != holder {
					t.Errorf("the copy is held by %q, want %q", got, holder)
				}
			}
			if holder == "" {
				b.resume()
			} else {
				b.die()
				w.start("b")
			}
			w.awaitWebhooks(len(ids))
			w.checkSentOnce(len(ids))
		})
	}
}

// cancelAll cancels the jobs of a scope, and returns the first error.
func (m *member) cancelAll(scope string) error {
	for _, err := range m.CancelMatching(m.w.t.Context(), client.Query{Scope: scope, All: true}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// missesJobs reports whether a list of a scope's unfinished jobs skips a node or a region.
func (m *member) missesJobs(scope string) (misses bool) {
	for _, err := range m.List(m.w.t.Context(), client.Query{Scope: scope, Status: job.Queued}) {
		misses = errors.As(err, new(*client.SkippedNodesError))
	}
	return misses
}

func TestHeirAppliesTheCancellationThatWasStoredForADeadNode(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	a.pause()
	ids := slices.Collect(maps.Values(a.submitOwned(3)))
	a.die()
	if err := b.cancelAll(client.ScopeRegion); err != nil {
		t.Fatal(err)
	}
	var copied client.Job
	w.until("the copy is shown", func() bool { copied, _ = b.Get(t.Context(), ids[0]); return copied.JobID != "" })
	if copied.Reason != job.ReasonCancelled {
		t.Errorf("the copy is shown as %+v", copied)
	}
	b.stop()
	b.dir = t.TempDir() // only Valkey has the operation now
	b.run()
	w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
	w.until("the jobs are cancelled", func() bool { return b.count(client.Query{Reason: job.ReasonCancelled}) == 3 })
}

func TestRepeatOfADeletedJobWaitsForItsNodeAndThenRuns(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	a.pause()
	first, err := a.Get(t.Context(), slices.Collect(maps.Values(a.submitOwned(1)))[0])
	if err != nil {
		t.Fatal(err)
	}
	a.die()
	if _, err := b.DeleteUser(t.Context(), first.UserID, ""); err != nil {
		t.Fatal(err)
	}
	repeat := func() bool {
		got, err := b.Submit(t.Context(), w.job(first.UserID, first.IdempotentKey))
		if got.JobID == first.JobID {
			t.Fatalf("the repeat has got the deleted job: %+v", got)
		}
		return err == nil
	}
	repeat()
	w.until("a is taken over", func() bool { _, err := b.TakeOver(t.Context(), "a"); return err == nil })
	w.until("the repeat is accepted", repeat)
}

func TestNodeIsNotMissingRightAfterItsTakeover(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	a.pause()
	a.submitOwned(3)
	a.die()
	if !b.missesJobs(client.ScopeRegion) {
		t.Error("a is not missing before its takeover")
	}
	if _, err := b.TakeOver(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if b.missesJobs(client.ScopeRegion) {
		t.Error("a is missing after its takeover")
	}
}

func TestHeirIsSkippedFromTheMomentItSeesItsInbox(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	b.stop()
	b.run() // a node on a new disk is skipped for any copy in its inbox
	b.awaitCopied()
	a.pause()
	b.pause()
	a.submitOwned(3)
	b.cable.delay.Store(int64(80 * time.Millisecond))
	a.die()
	var takingOver sync.WaitGroup
	defer takingOver.Wait()
	takingOver.Go(func() { _, _ = b.TakeOver(t.Context(), "a") }) // without it, the wait below fails
	w.until("b lists the jobs", func() bool {
		waiting := b.status().JobsToAdopt
		n, _, err := b.listed(client.ScopeNode)
		if err == nil && n < waiting {
			t.Fatalf("the list is complete with %d of %d jobs", n, waiting)
		}
		return n == 3
	})
}
