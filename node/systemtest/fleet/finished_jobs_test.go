package fleet_test

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// finishedJob is a submission and how it ended.
type finishedJob struct {
	sub  client.Submission
	want client.Job
}

// finish runs n jobs of 30 tenants to completion.
func finish(r *fixture.Cluster, n int) []finishedJob {
	r.T.Helper()
	jobs := make([]finishedJob, n)
	for i := range jobs {
		jobs[i].sub = r.Submission(fixture.User(fmt.Sprint("user-", i%30)))
		jobs[i].want.JobID = r.SubmitAt(r.Nodes[0], jobs[i].sub)
	}
	r.Idle()
	for i := range jobs {
		jobs[i].want = settledAt(r, r.Nodes[0], jobs[i].want.JobID)
	}
	return jobs
}

// knows checks that a node serves each job by id and by key, and that nothing ran or was delivered twice.
func knows(r *fixture.Cluster, n *nodetest.Node, jobs []finishedJob) {
	r.T.Helper()
	for _, j := range jobs {
		if got, err := n.Client().Get(r.T.Context(), j.want.JobID); err != nil || !reflect.DeepEqual(got, j.want) {
			r.T.Fatalf("%s returns %+v, %v; want %+v", n.Name, got, err, j.want)
		}
		if id := r.SubmitAt(n, j.sub); id != j.want.JobID {
			r.T.Fatalf("at %s, the key of job %s became job %s", n.Name, j.want.JobID, id)
		}
	}
	r.Idle()
	if calls, hooks := r.Calls(), len(r.Receiver.Requests()); calls != len(jobs) || hooks != len(jobs) {
		r.T.Errorf("%d requests and %d webhooks for %d jobs", calls, hooks, len(jobs))
	}
}

func TestFinishedJobsOutliveANodeThatLeaves(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		jobs := finish(r, 60)
		r.Nodes[1].Stop()
		knows(r, r.Nodes[0], jobs)
		r.Nodes[0].Stop()
		knows(r, r.Nodes[2], jobs)
		for _, j := range jobs {
			var last string
			for e, err := range r.Nodes[2].Client().Watch(t.Context(), j.want.JobID, "") {
				if err != nil {
					t.Fatal(err)
				}
				last = e.Name
			}
			if last != "completed" {
				t.Fatalf("the stream of job %s ends with %q", j.want.JobID, last)
			}
		}
	})
}

// A node that returns owns its tenants again, so it must still know their keys.
func TestKeysOfFinishedJobsSurviveRollingRestarts(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		jobs := finish(r, 30)
		for i := range 6 {
			n := r.Nodes[i%3]
			n.Stop()
			n.Start()
			<-time.After(time.Minute)
			knows(r, n, jobs)
		}
	})
}

func TestResultWithoutAWebhookOutlivesItsNode(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		sub := r.Submission(fixture.User(tenant), func(s *client.Submission) { s.WebhookURL = "" })
		want := r.Ended(r.SubmitAt(r.Nodes[0], sub))
		r.Nodes[0].Stop()
		r.Node = r.Nodes[1]
		if got := r.Get(want.JobID); !reflect.DeepEqual(got, want) || r.SubmitAt(r.Node, sub) != want.JobID {
			t.Errorf("got %+v, want %+v and its key", got, want)
		}
		if status, body := r.Ask(http.MethodGet, "/results?user_id="+tenant+"&idempotent_key="+sub.IdempotentKey, ""); status != http.StatusOK {
			t.Errorf("the result by key: %d %s", status, body)
		}
	})
}

func TestACopyExpiresWithItsOriginal(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		sub := r.Submission(fixture.User(r.TenantOf(r.Nodes[0])))
		id := r.SubmitAt(r.Nodes[0], sub)
		r.Settled(id)
		<-time.After(9 * time.Minute)
		r.Nodes[0].Stop()
		if again := r.SubmitAt(r.Nodes[1], sub); again != id {
			t.Errorf("before the expiry, the key became job %s", again)
		}
		<-time.After(time.Minute)
		if again := r.SubmitAt(r.Nodes[1], sub); again == id {
			t.Error("the key is still taken after the expiry")
		}
	}, func(c *node.Config) { c.CompletedTTLSeconds = 600 })
}

func TestFinishedJobsSurviveACrashWhileTheyAreCopied(t *testing.T) {
	for _, by := range fixture.Deaths() {
		for _, victim := range []int{0, 1} {
			for moment := range int64(2) { // the batch, its response
				t.Run(fmt.Sprintf("%v of node %d at moment %d", by, victim, moment), func(t *testing.T) {
					fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, _ string) { crashWhileCopying(t, r, by, r.Nodes[victim], moment) })
				})
			}
		}
	}
}

func crashWhileCopying(t *testing.T, r *fixture.Cluster, by nodetest.Death, victim *nodetest.Node, moment int64) {
	t.Helper()
	leaving, jobs := r.Nodes[0], finish(r, 30)
	var sent atomic.Bool
	r.Net.Tap(func(s nodetest.Traffic) {
		batch := strings.Contains(string(s.Data), " /internal/handoff/finished ")
		if batch {
			sent.Store(true)
		}
		if batch && moment == 0 || sent.Load() && s.Answer && s.To == leaving.Machine.Name() && s.Data != nil {
			victim.Kill(by)
		}
	})
	leaving.Leave()
	r.Until(time.Minute, "the victim is dead", func() bool { return !victim.Running() })
	if victim != leaving {
		leaving.Left(time.Now())
	}
	r.Net.Tap(nil)
	for _, n := range r.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	<-time.After(time.Minute)
	knows(r, r.Nodes[1], jobs)
	leaving.Stop()
	knows(r, r.Nodes[1], jobs)
}

// The original node still has the job as finished, which must not swallow the redelivery that returns to it.
func TestARedeliveryIsHandedToANodeThatHasACopy(t *testing.T) {
	for name, from := range map[string]int{"from the original": 0, "from the copy": 1} {
		t.Run(name, func(t *testing.T) {
			fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
				r.Receiver.Reply(nodetest.Status(400))
				id := r.SubmitAt(r.Nodes[0], r.Submission(fixture.User(tenant)))
				r.Settled(id)
				r.Nodes[0].Stop()
				r.Nodes[0].Start()
				<-time.After(time.Minute)

				r.Receiver.Reply(nodetest.Status(503).With("Retry-After", "60"))
				r.Node = r.Nodes[from]
				if status, body := r.Ask(http.MethodPost, "/jobs/"+id+"/webhook/redrive", ""); status/100 != 2 {
					t.Fatalf("redelivery: %d %s", status, body)
				}
				<-time.After(time.Second)
				r.Node.KeepsWork = true
				r.Node.Stop()
				r.Receiver.Reply(nodetest.Status(200))
				fixture.WantStory(t, settledAt(r, r.Nodes[1-from], id), "completed 200: 200; delivered after 2")
			})
		})
	}
}

func TestAWholeClusterStopsWithoutWaitingForTheDeadline(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		jobs := finish(r, 30)
		start := time.Now()
		for _, n := range r.Nodes {
			n.Leave()
		}
		for _, n := range r.Nodes {
			if took := n.Left(start); took > 5*time.Second {
				t.Errorf("%s took %v to stop", n.Name, took)
			}
		}
		for _, n := range r.Nodes {
			n.Start()
		}
		<-time.After(time.Minute)
		knows(r, r.Nodes[0], jobs)
	})
}

// An unreachable peer keeps the handoff of unfinished jobs from completing.
func TestFinishedJobsAreCopiedWhileAPeerIsCutOff(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		leaving, jobs := r.Nodes[1], finish(r, 30)
		held(r)
		r.Net.Cut(leaving.Machine, r.Nodes[2].Machine)
		for _, n := range r.Nodes {
			n.KeepsWork = true
		}
		leaving.Stop()
		var err error
		for _, j := range jobs {
			_, failed := r.Nodes[0].Client().Get(t.Context(), j.want.JobID)
			err = errors.Join(err, failed)
		}
		if err != nil {
			t.Error(err)
		}
	}, func(c *node.Config) { c.ShutdownTimeoutSeconds = 60 })
}
