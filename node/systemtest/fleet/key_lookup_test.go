package fleet_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// resubmitter submits new jobs and repeats all earlier ones. A repeat must return the first job.
type resubmitter struct {
	*fixture.Cluster
	sent   []client.Submission
	ids    []string
	rounds int
}

// round submits a short, a slow and a delayed job. It then repeats every key, each time at another node.
func (c *resubmitter) round() {
	c.T.Helper()
	for _, edit := range []func(*client.Submission){
		func(*client.Submission) {}, fixture.To("http://target.test/slow"), func(s *client.Submission) { s.DelayMS = time.Minute.Milliseconds() },
	} {
		sub := c.Submission(fixture.User(fmt.Sprint("user-", len(c.sent)%10)), edit)
		c.sent, c.ids = append(c.sent, sub), append(c.ids, c.submitFrom(len(c.sent), sub).JobID)
	}
	c.rounds++
	for i, sub := range c.sent {
		if got := c.submitFrom(i+c.rounds, sub); !got.Duplicate || got.JobID != c.ids[i] {
			c.T.Fatalf("in round %d, the key of job %d (%s) gave %+v", c.rounds, i, c.ids[i], got)
		}
	}
}

// submitFrom tries each node once, starting with the given one.
func (c *resubmitter) submitFrom(first int, sub client.Submission) (got client.Receipt) {
	c.T.Helper()
	var err error
	for i := range c.Nodes {
		if got, err = c.Nodes[(first+i)%len(c.Nodes)].Client().Submit(c.T.Context(), sub); err == nil {
			return got
		}
	}
	c.T.Fatalf("no node takes the job: %v", err)
	return got
}

// Clients repeat every key while each node drains, hands off its jobs, is down, has just returned and has settled.
func TestRollingRestartRunsEachKeyOnce(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 3, rollWhileResubmitting, func(c *node.Config) {
				if c.NodeID == "node-1" { // so that each store sends and serves lookups
					fixture.OnSQLite(t)(c)
				}
			})
		})
	}
}

func rollWhileResubmitting(t *testing.T, r *fixture.Cluster) {
	r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
		if q.Path == "/slow" {
			return nodetest.Text("done").Late(3 * time.Second)
		}
		return nodetest.Text("done")
	})
	c := &resubmitter{Cluster: r}
	rounds := func(pauses ...time.Duration) {
		for _, pause := range pauses {
			<-time.After(pause)
			c.round()
		}
	}
	rounds(0, 0)
	for _, n := range r.Nodes {
		n.KeepsWork = true
		n.Leave()
		rounds(100*time.Millisecond, time.Second)
		n.Left(time.Now())
		n.KeepsWork = false
		rounds(0)
		n.Start()
		r.Until(time.Minute, "it is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
		rounds(0, 5*time.Second)
	}
	<-time.After(time.Minute)
	r.Idle()
	if got := r.Calls(); got != len(c.ids) {
		t.Errorf("%d requests for %d keys", got, len(c.ids))
	}
}

// wantDuplicate submits sub at a node and expects the job with the given ID.
func wantDuplicate(t *testing.T, n *nodetest.Node, sub client.Submission, id, status string) {
	t.Helper()
	if got, err := n.Client().Submit(t.Context(), sub); err != nil || !got.Duplicate || got.JobID != id || string(got.Status) != status {
		t.Errorf("%s returned %+v, %v; want the %s job %s", n.Name, got, err, status, id)
	}
}

// restart stops a node gracefully, starts it again and waits until its peers use it.
func restart(r *fixture.Cluster, n *nodetest.Node) {
	n.KeepsWork = true
	n.Stop()
	n.KeepsWork = false
	n.Start()
	<-time.After(10 * time.Second)
}

func TestKeyLastsAsLongAsItsJobOnAnotherNode(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		owner, sub := r.Nodes[0], r.Submission(fixture.User(tenant), func(s *client.Submission) { s.DelayMS = time.Minute.Milliseconds() })
		id := r.SubmitAt(owner, sub)
		restart(r, owner)
		wantDuplicate(t, owner, sub, id, "queued")
		changed := sub
		changed.Method = http.MethodPut
		if got, err := owner.Client().Submit(t.Context(), changed); err != nil || !got.PayloadMismatch {
			t.Errorf("another payload gave %+v, %v", got, err)
		}
		<-time.After(time.Minute)
		wantDuplicate(t, owner, sub, id, "completed")
		<-time.After(3 * time.Minute)
		if got, err := owner.Client().Submit(t.Context(), sub); err != nil || got.Duplicate {
			t.Errorf("the key of an expired job gave %+v, %v", got, err)
		}
		<-time.After(time.Minute)
	}, func(c *node.Config) { c.CompletedTTLSeconds = 60 })
}

// The shutdown aborts an attempt that outlasts it. The job goes to the next owner, with its key.
func TestJobWithAnAbortedAttemptIsHandedOff(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Target.Reply(nodetest.Hang())
		owner, sub := r.Nodes[0], r.Submission(fixture.User(tenant), fixture.Timeout(time.Minute))
		id := r.SubmitAt(owner, sub)
		r.Until(time.Minute, "the attempt is open", func() bool { return r.Calls() == 1 })
		r.Target.Reply(nodetest.Text("done"))
		owner.KeepsWork = true
		owner.Stop()
		<-time.After(time.Minute)
		wantDuplicate(t, r.Nodes[1], sub, id, "completed")
	})
}

// After the owner's return, its peer keeps accepting the tenant's jobs until its next probe.
func TestTwoOwnersAcceptAKeyOnce(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Nodes[0].Stop()
		r.SubmitAt(r.Nodes[1], r.Submission(fixture.User(tenant)))
		r.Nodes[0].Start()
		const keys = 20
		var clients sync.WaitGroup
		for range keys {
			sub := r.Submission(fixture.User(tenant))
			for _, n := range r.Nodes {
				clients.Go(func() { r.SubmitAt(n, sub) })
			}
		}
		clients.Wait()
		r.Idle()
		if got := r.Calls() - 1; got != keys {
			t.Errorf("%d requests for %d keys", got, keys)
		}
	})
}

func TestSettledTenantCostsNoKeyLookups(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		var lookups atomic.Int64
		r.Net.Tap(func(s nodetest.Traffic) {
			if strings.HasPrefix(string(s.Data), "POST /internal/cluster/keys ") {
				lookups.Add(1)
			}
		})
		for i := range 30 {
			r.SubmitAt(r.Nodes[i%3], r.Submission())
		}
		if got := lookups.Load(); got != 2 {
			t.Errorf("%d lookups, want one for each peer", got)
		}
	})
}
