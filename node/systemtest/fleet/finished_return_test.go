package fleet_test

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// finishBadly stores 30 jobs of 30 users that have failed, and whose webhooks were rejected.
func finishBadly(r *fixture.Cluster) (ids []string) {
	r.Receiver.Reply(nodetest.Status(400))
	r.Target.Reply(nodetest.Status(503))
	for i := range 30 {
		noRetry := func(s *client.Submission) { s.MaxRetries = new(0) }
		ids = append(ids, r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(fmt.Sprint("user-", i)), noRetry)))
	}
	r.Idle()
	r.Receiver.Reply(nodetest.Status(200))
	r.Target.Reply(nodetest.Status(200))
	return ids
}

func listed(r *fixture.Cluster, n *nodetest.Node, q client.Query) (jobs []client.Job) {
	r.T.Helper()
	q.Scope = cmp.Or(q.Scope, client.ScopeNode)
	for j, err := range n.Client().List(r.T.Context(), q) {
		if err != nil {
			r.T.Fatal(err)
		}
		jobs = append(jobs, j)
	}
	return jobs
}

// repair redelivers the rejected webhooks and redrives the failed jobs, and returns how many of each. It skips a member
// that is away.
func repair(r *fixture.Cluster, n *nodetest.Node) (redelivered, redriven int) {
	for _, err := range n.Client().RedriveWebhooks(r.T.Context(), client.Query{Webhook: job.WebhookRejected}, nil) {
		if err == nil {
			redelivered++
		}
	}
	failed := client.Query{Status: job.Failed, Scope: client.ScopeRegion}
	for _, err := range n.Client().RedriveMatching(r.T.Context(), failed, client.HeaderChanges{}) {
		if err == nil {
			redriven++
		}
	}
	r.Idle()
	return redelivered, redriven
}

// wantOneCopy checks that the nodes have n jobs in all, each at its user's owner.
func wantOneCopy(r *fixture.Cluster, n int) {
	r.T.Helper()
	total := 0
	for _, node := range r.Nodes {
		for _, j := range listed(r, node, client.Query{}) {
			if o, err := node.Client().Owner(r.T.Context(), j.UserID); err != nil || !o.Local {
				r.T.Fatalf("%s has job %s, whose owner is %s: %v", node.Name, j.JobID, o.ID, err)
			}
			total++
		}
	}
	if total != n {
		r.T.Errorf("the nodes have %d jobs, want %d", total, n)
	}
}

// wantRepairedOnce checks that every node shows the result of one repair, and that another changes nothing.
func wantRepairedOnce(r *fixture.Cluster, ids []string) {
	r.T.Helper()
	for _, n := range r.Nodes {
		if got := listed(r, n, client.Query{Webhook: job.WebhookRejected, Scope: client.ScopeRegion}); len(got) > 0 {
			r.T.Errorf("%s lists %d rejected webhooks", n.Name, len(got))
		}
		for _, id := range ids {
			j, err := n.Client().Get(r.T.Context(), id)
			if err != nil || j.RedrivenAs == "" || j.Webhook.State != job.WebhookDelivered {
				r.T.Fatalf("at %s, job %s is redriven as %q, with the webhook %+v: %v", n.Name, id, j.RedrivenAs, j.Webhook, err)
			}
		}
		repair(r, n)
	}
	// Each job has had its rejection, its redelivery and the webhook of its redrive.
	if calls, hooks := r.Calls(), len(r.Receiver.Requests()); calls != 2*len(ids) || hooks != 3*len(ids) {
		r.T.Errorf("%d requests and %d webhooks for %d jobs", calls, hooks, len(ids))
	}
}

func TestChangesDuringAnOwnersAbsenceWin(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		ids := finishBadly(r)
		r.Nodes[0].Stop()
		if redelivered, redriven := repair(r, r.Nodes[1]); redelivered != 30 || redriven != 30 {
			t.Fatalf("%d redeliveries and %d redrives", redelivered, redriven)
		}
		r.Nodes[0].Start()
		r.Until(time.Minute, "it is ready", func() bool { return r.Nodes[0].Client().Ready(t.Context()) == nil })
		repair(r, r.Nodes[0]) // before its jobs have returned
		<-time.After(8 * time.Second)
		wantRepairedOnce(r, ids)
		wantOneCopy(r, 60)
	})
}

func TestChangesAfterARollingRestartAreSeenFromEveryNode(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		ids := finishBadly(r)
		for _, n := range r.Nodes {
			n.Stop()
			n.Start()
			r.Until(time.Minute, "it is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
		}
		repair(r, r.Nodes[1]) // while jobs return
		<-time.After(10 * time.Second)
		wantRepairedOnce(r, ids)
		wantOneCopy(r, 60)
	})
}

func TestAPendingRedeliveryAtAPeerIsNotRepeated(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Receiver.Reply(nodetest.Status(400))
		id := r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
		r.Settled(id)
		r.Nodes[0].Stop()
		r.Receiver.Reply(nodetest.Status(503).With("Retry-After", "20"))
		if err := r.Nodes[1].Client().RedriveWebhookWith(t.Context(), id, map[string]string{"X-Token": "new"}); err != nil {
			t.Fatal(err)
		}
		r.Nodes[0].Start()
		<-time.After(10 * time.Second)
		r.Receiver.Reply(nodetest.Status(200))
		if redelivered, _ := repair(r, r.Nodes[0]); redelivered != 0 {
			t.Errorf("the owner has redelivered %d webhooks", redelivered)
		}
		<-time.After(stableTime)
		wantOneCopy(r, 1)
		if err := r.Nodes[0].Client().RedriveWebhookWith(t.Context(), id, nil); err != nil {
			t.Fatal(err)
		}
		r.Idle()
		if got := r.Receiver.Requests(); len(got) != 4 || got[3].Header.Get("X-Token") != "new" {
			t.Errorf("%d deliveries, the last with the headers %v", len(got), got[len(got)-1].Header)
		}
	})
}

// stableTime is the longest pause between two tries to return a finished job, and then some.
const stableTime = 35 * time.Second

func TestAnOwnerAcceptsJobsWhileThePeerThatHadItsCopiesHangs(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		first := r.Submission(fixture.User(tenant))
		id := r.SubmitAt(r.Nodes[0], first)
		r.Settled(id)
		r.Nodes[0].Stop()
		settledAt(r, r.Nodes[1], r.SubmitAt(r.Nodes[1], r.Submission(fixture.User(tenant))))
		r.Nodes[0].Start()
		<-time.After(30 * time.Second)
		wantOneCopy(r, 2)
		r.Cut(r.Nodes[1], true)
		defer r.Cut(r.Nodes[1], false)
		for i := range 20 {
			if _, err := r.Nodes[0].Client().Submit(t.Context(), r.Submission(fixture.User(tenant))); err != nil {
				t.Fatalf("job %d: %v", i, err)
			}
		}
		wantDuplicate(t, r.Nodes[0], first, id, "completed")
	})
}

func TestANewMemberGetsItsFinishedJobs(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		jobs := finish(r, 30)
		added := r.NewNode("node-2", fixture.Takes(100, 10))
		r.Nodes = append(r.Nodes, added)
		r.Enroll(added, added.Name)
		added.Start()
		<-time.After(10 * time.Second)
		wantOneCopy(r, 30)
		knows(r, added, jobs)
	})
}

func TestADeletedJobDoesNotReturnWithADisk(t *testing.T) {
	for name, away := range map[string]int{"of its owner": 0, "of a peer": 1} {
		t.Run(name, func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				id := r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
				r.Settled(id)
				r.Nodes[0].Stop()
				if away == 1 {
					r.Nodes[0].Start()
					r.Nodes[1].Stop() // before it has returned its copy
				}
				<-time.After(2 * time.Minute)
				r.Node = r.Nodes[1-away]
				if status, body := r.Ask(http.MethodDelete, "/jobs/"+id, ""); !strings.Contains(body, `"operation_id"`) {
					t.Fatalf("the deletion: %d %s", status, body)
				}
				r.Node.Stop()
				r.Node.Start()
				r.Nodes[away].Start()
				<-time.After(8 * time.Second)
				wantOneCopy(r, 0)
			})
		})
	}
}

func TestFinishedJobsSurviveACrashWhileTheyReturn(t *testing.T) {
	paths := []string{" /internal/cluster/finished ", " /internal/handoff/finished "}
	for _, by := range fixture.Deaths() {
		for victim := range 2 {
			for moment := range int64(3) { // the question, the jobs and the confirmation
				t.Run(fmt.Sprintf("%v of node %d at request %d", by, victim, moment), func(t *testing.T) {
					fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, _ string) {
						r.Nodes[0].Stop()
						r.Nodes[0], r.Nodes[1] = r.Nodes[1], r.Nodes[0]
						jobs := finish(r, 30)
						var requests atomic.Int64
						r.Net.Tap(func(s nodetest.Traffic) {
							isStep := slices.ContainsFunc(paths, func(p string) bool { return strings.Contains(string(s.Data), p) })
							if isStep && requests.Add(1) == moment+1 {
								r.Nodes[victim].Kill(by)
							}
						})
						r.Nodes[1].Start()
						r.Until(time.Minute, "the victim is dead", func() bool { return !r.Nodes[victim].Running() })
						r.Net.Tap(nil)
						r.Nodes[victim].Start()
						<-time.After(time.Minute)
						wantOneCopy(r, 30)
						knows(r, r.Nodes[1], jobs)
					})
				})
			}
		}
	}
}
