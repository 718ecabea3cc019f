package returning_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// cancelAll cancels the user's jobs at b. It returns their number, the stored operation and the last error.
func (w *world) cancelAll(q client.Query) (count int, operation string, err error) {
	q.UserID, q.Totals = w.user, new(client.Totals)
	for _, err = range w.b.Client().CancelMatching(w.t.Context(), q) {
		if err == nil {
			count++
		}
	}
	return count, q.Totals.OperationID, err
}

func (w *world) operations() (all []client.Operation) {
	w.t.Helper()
	for op, err := range w.b.Client().Operations(w.t.Context()) {
		if err != nil {
			w.t.Fatal(err)
		}
		all = append(all, op)
	}
	return all
}

// wantPaths waits until all delays are over, and checks what the target has got.
func (w *world) wantPaths(want ...string) {
	w.t.Helper()
	time.Sleep(2 * time.Minute)
	var got []string
	for _, r := range w.target.Requests() {
		got = append(got, strings.TrimPrefix(r.Path, "/"))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("the target got %v, want %v", got, want)
	}
}

func (w *world) isolate(n *nodetest.Node, cut bool) {
	for _, other := range []*nodetest.Node{w.a, w.b} {
		if other != n {
			w.Net.SetPath(n.Machine, other.Machine, nodetest.Path{Cut: cut})
			w.Net.SetPath(other.Machine, n.Machine, nodetest.Path{Cut: cut})
		}
	}
}

func TestHealthyClusterStoresNoOperation(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		id := w.submit(w.a, "k", "", time.Hour)
		if count, operation, err := w.cancelAll(client.Query{}); count != 1 || operation != "" || err != nil {
			t.Errorf("cancelled %d as %q: %v", count, operation, err)
		}
		time.Sleep(time.Second) // for the webhook
		w.wantResponse(w.b, "DELETE /jobs/"+id, 200, `"deleted":true}`)
		w.wantResponse(w.b, "DELETE /jobs?all=true", 200, `{"deleted":[]}`)
		w.wantResponse(w.b, "GET /operations", 200, `{"operations":[]}`)
	})
}

func TestReturningNodeAppliesACancellationBeforeItStartsJobs(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		runWithoutCopies(t, provider, func(t *testing.T, w *world) {
			id := w.submit(w.a, "stop-1", "", 10*time.Second)
			w.submit(w.a, "keep-1", "", 10*time.Second)
			w.a.Kill(nodetest.ProcessDeath)
			time.Sleep(time.Minute) // both are due when the node starts
			_, operation, err := w.cancelAll(client.Query{KeyPrefix: "stop-"})
			if all := w.operations(); err != nil || len(all) != 1 || all[0].OperationID != operation ||
				fmt.Sprint(all[0].WaitsFor) != "[a]" {
				t.Fatalf("stored %+v as %q: %v", all, operation, err)
			}
			w.b.Stop() // the operation is on its disk
			w.b.Start()
			time.Sleep(time.Minute)
			w.submit(w.b, "stop-later", "", 20*time.Second)
			w.start(w.a)
			w.wantResponse(w.a, "GET /jobs/"+id, 200, `"reason":"cancelled"`)
			w.wantPaths("keep-1", "stop-later")
			if waitsFor := w.operations()[0].WaitsFor; len(waitsFor) > 0 || len(w.hooks.Of(id)) != 1 {
				t.Errorf("it waits for %v, and has sent %d webhooks", waitsFor, len(w.hooks.Of(id)))
			}
		})
	}
}

func TestCancellationSaysThatTheJobsOfACutOffNodeMayRun(t *testing.T) {
	run(t, "static", func(t *testing.T, w *world) {
		w.submit(w.a, "earlier", "", time.Minute)
		w.isolate(w.a, true)
		_, operation, err := w.cancelAll(client.Query{})
		if skipped, ok := errors.AsType[*client.SkippedNodesError](err); !ok || skipped.OperationID != operation || operation == "" {
			t.Errorf("stored as %q: %v", operation, err)
		}
		w.submit(w.a, "later", "", time.Minute) // before a has the operation
		w.isolate(w.a, false)
		w.wantPaths("later")
	})
}

func TestWithdrawnCancellationLeavesTheJobs(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		w.submit(w.a, "k", "", time.Minute)
		w.a.Kill(nodetest.ProcessDeath)
		_, operation, _ := w.cancelAll(client.Query{})
		for range 2 {
			w.wantResponse(w.b, "DELETE /operations/"+operation, 200, `"missing_nodes":["a"]`)
		}
		w.wantResponse(w.b, "DELETE /operations/0", 404, "operation not found")
		w.wantResponse(w.b, "GET /operations", 200, `{"operations":[]}`)
		w.start(w.a)
		w.wantPaths("k")
	})
}

func TestCancellationOfOneJobIsStoredOnce(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		id := w.submit(w.a, "cancelled", "", time.Minute)
		w.submit(w.a, "other", "", time.Minute)
		w.a.Kill(nodetest.ProcessDeath)
		for range 3 {
			w.wantResponse(w.b, "POST /jobs/"+id+"/cancel", 502, "is stored as operation")
		}
		if all := w.operations(); len(all) != 1 || all[0].JobID != id {
			t.Errorf("stored %+v", all)
		}
		w.start(w.a)
		w.wantPaths("other")
	})
}

func TestOnlyTheLastPageStoresACancellation(t *testing.T) {
	runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
		w.submit(w.a, "at-a", "", 5*time.Minute)
		w.a.Kill(nodetest.ProcessDeath)
		time.Sleep(time.Minute)
		for i := range 5 {
			w.submit(w.b, fmt.Sprint(i), "", 5*time.Minute)
		}
		count := 0
		for _, err := range w.b.Client().CancelMatching(t.Context(), client.Query{UserID: w.user, PageSize: 2}) {
			if count++; err != nil {
				t.Fatal(err)
			}
			if count == 2 {
				time.Sleep(time.Millisecond)
				w.submit(w.b, "between-pages", "", time.Minute)
			}
		}
		if count != 5 || len(w.operations()) != 1 {
			t.Errorf("cancelled %d jobs, and stored %+v", count, w.operations())
		}
		w.start(w.a)
		time.Sleep(5 * time.Minute)
		w.wantPaths("between-pages")
	})
}

// The absent node has the first job queued, and learns only from the operations that it has ended.
func TestReturningNodeReplaysOperationsInOrder(t *testing.T) {
	runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
		finished := w.submit(w.a, "finished", "", 0)
		w.result(w.a, finished)
		cancelled := w.submit(w.a, "stop-1", "", 30*time.Second)
		unfinished := w.submit(w.a, "unfinished", "", 30*time.Second)
		w.a.Kill(nodetest.ProcessDeath)
		time.Sleep(time.Minute)
		w.cancelAll(client.Query{KeyPrefix: "stop-"})
		w.cancelAll(client.Query{Webhook: job.WebhookPending})
		w.wantResponse(w.b, "DELETE /jobs?user_id="+w.user, 200, `"stopped":true`)
		w.a.Start()
		for range 2 {
			for _, id := range []string{finished, cancelled} {
				if j, err := w.a.Client().Get(t.Context(), id); err == nil {
					t.Errorf("the node shows %+v at its start", j)
				}
			}
			w.wantPaths("finished", "unfinished")
			w.wantResponse(w.a, "GET /jobs/"+finished, 404, "")
			w.wantResponse(w.a, "GET /jobs/"+cancelled, 404, "")
			w.result(w.a, unfinished) // it has ended after the deletion
			w.a.Kill(nodetest.ProcessDeath)
			w.start(w.a)
		}
		if n := len(w.hooks.Of(cancelled)); n != 0 {
			t.Errorf("the dropped webhook was sent %d times", n)
		}
		w.result(w.a, w.submit(w.a, "finished", "", 0))
		w.wantPaths("finished", "finished", "unfinished") // the idempotency key was free
	})
}

func TestRedeliveryAfterAStoredDropIsSent(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		id := w.submit(w.a, "k", "", time.Hour)
		w.a.Kill(nodetest.ProcessDeath)
		w.cancelAll(client.Query{})
		w.cancelAll(client.Query{Webhook: job.WebhookPending})
		w.start(w.a)
		w.wantResponse(w.a, "GET /jobs/"+id, 200, `"last_error":"cancelled"`)
		w.wantResponse(w.b, "POST /jobs/"+id+"/webhook/redrive", 202, "")
		w.Until(time.Minute, "the webhook has arrived", func() bool { return len(w.hooks.Of(id)) == 1 })
	})
}

func TestHeirOfAStoreAppliesACancellation(t *testing.T) {
	run(t, "gossip", func(_ *testing.T, w *world) {
		w.submit(w.a, "k", "", 20*time.Second)
		heir := w.clone()
		w.cancelAll(client.Query{})
		w.start(heir)
		w.wantPaths()
		w.wantResponse(w.b, "GET /operations", 200, `"waits_for":[]`)
	})
}

func TestNodeThatReturnsAloneSaysThatItMayLackOperations(t *testing.T) {
	run(t, "static", func(_ *testing.T, w *world) {
		w.submit(w.a, "due", "", 10*time.Second)
		w.submit(w.a, "not-due", "", 10*time.Minute)
		w.a.Kill(nodetest.ProcessDeath)
		w.cancelAll(client.Query{})
		w.b.Stop()
		w.a.Start()
		w.wantPaths("due")
		w.wantResponse(w.a, "GET /fleet/health", 200, "It may lack pauses, limits and stored operations")
		w.start(w.b)
		time.Sleep(10 * time.Minute)
		w.wantPaths("due")
	})
}

func TestExpiredJobsDoNotReturnAfterTheirOperationHasExpired(t *testing.T) {
	run(t, "static", func(_ *testing.T, w *world) {
		finished := w.submit(w.a, "finished", "", 0)
		w.result(w.a, finished)
		w.submit(w.a, "delayed", "", job.MaxDelayMS*time.Millisecond)
		w.a.Kill(nodetest.ProcessDeath)
		w.cancelAll(client.Query{})
		w.wantResponse(w.b, "DELETE /jobs?user_id="+w.user, 200, "operation_id")
		expiry := time.UnixMilli(w.operations()[0].ExpiresAt)
		w.b.Stop()
		time.Sleep(time.Until(expiry))
		w.start(w.a, w.b)
		w.wantResponse(w.b, "GET /operations", 200, `{"operations":[]}`)
		w.wantResponse(w.b, "GET /jobs/"+finished, 404, "")
		w.wantPaths("finished")
	})
}

func TestStoredCancellationSparesALaterJobWithTheSameKey(t *testing.T) {
	runWithoutCopies(t, "gossip", func(t *testing.T, w *world) {
		first := w.submit(w.a, "k", "", time.Minute)
		w.a.Kill(nodetest.ProcessDeath)
		w.cancelAll(client.Query{})
		second := w.submit(w.b, "k", "", time.Minute)
		w.start(w.a)
		w.result(w.b, second)
		if w.wantPaths("k"); first == second {
			t.Error("the repeat has found the job of the absent node")
		}
	})
}

func TestMemberBehindARejectingFirewallIsNotKnownToBeStopped(t *testing.T) {
	run(t, "gossip", func(t *testing.T, w *world) {
		w.submit(w.a, "k", "", time.Hour)
		w.Net.SetPath(w.b.Machine, w.a.Machine, nodetest.Path{Refused: true})
		if _, operation, err := w.cancelAll(client.Query{}); err == nil || operation == "" {
			t.Errorf("stored as %q: %v", operation, err)
		}
		w.Net.SetPath(w.b.Machine, w.a.Machine, nodetest.Path{})
		w.wantPaths()
	})
}
