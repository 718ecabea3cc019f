package fleet_test

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// If a stream is about to confirm a result during a handoff, the job stays, and no other node sends its webhook.
func TestHandoffKeepsAJobThatAStreamMayConfirm(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		body := strings.Repeat("x", 1<<20) // larger than the connection's buffer, so the write waits for the client
		r.Target.Reply(nodetest.Text(body).Late(5 * time.Second))
		leaving := r.Nodes[0]
		id := r.SubmitAt(leaving, r.Submission(fixture.User(tenant)))
		st := r.Open(id)
		defer st.Close()
		<-time.After(time.Second)
		start := time.Now()
		leaving.Leave()
		<-time.After(5 * time.Second) // the response has arrived and waits for the client
		if got := fixture.EventNames(st.Rest()); !strings.HasSuffix(got, "completed") {
			t.Errorf("the stream sent %q", got)
		}
		leaving.Left(start)
		leaving.Start()
		r.Idle()
		if n := len(r.Receiver.Of(id)); n != 0 {
			t.Errorf("the client has the result, and %d deliveries were made", n)
		}
		fixture.WantStory(t, r.Get(id), "completed 200: 200; skipped")
	})
}

// A webhook that is in flight during a handoff is not also sent by another node.
func TestHandoffKeepsAWebhookInFlight(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Receiver.Reply(nodetest.Status(200).Late(10 * time.Second))
		leaving := r.Nodes[0]
		id := r.SubmitAt(leaving, r.Submission(fixture.User(tenant)))
		r.Until(time.Minute, "the delivery is on its way", func() bool { return len(r.Receiver.Of(id)) == 1 })
		leaving.KeepsWork = true
		leaving.Stop()
		<-time.After(time.Minute)
		if n := len(r.Receiver.Of(id)); n != 1 {
			t.Errorf("%d deliveries were made while the first one was open", n)
		}
		leaving.KeepsWork = false
		leaving.Start()
		fixture.WantStory(t, r.Settled(id), "completed 200: 200; delivered after 1")
	})
}

// Queued jobs are handed off at once, without waiting for attempts in flight. Work that those attempts leave follows later.
func TestHandoffSendsQueuedJobsFirst(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Target.Answer(func(q nodetest.Request) nodetest.Reply {
			if q.Header.Get("X-Aqueduct-Node-Id") == "node-0" {
				return nodetest.Status(503).With("Retry-After", "1").Late(10 * time.Second)
			}
			return nodetest.Text("done")
		})
		leaving := r.Nodes[0]
		open, waiting := r.SubmitAt(leaving, r.Submission(fixture.User(tenant))), r.SubmitAt(leaving, r.Submission(fixture.User(tenant)))
		start := time.Now()
		leaving.KeepsWork = true
		leaving.Stop()
		r.Node = r.Nodes[1]
		fixture.WantStory(t, r.Settled(waiting), "completed 200: 200; delivered after 1")
		fixture.WantStory(t, r.Settled(open), "completed 200: 503 200; delivered after 1")
		calls := r.Target.Requests()
		if len(calls) != 3 {
			t.Fatalf("%d calls", len(calls))
		}
		if waited := calls[1].At.Sub(start); waited > 2*time.Second {
			t.Errorf("what waited was called after %v", waited)
		}
	}, fixture.Takes(100, 1))
}

// Either side of a handoff crashes, before a batch is sent or before its response. No job is lost or runs twice as a result.
func TestHandoffSurvivesACrashOfEitherSide(t *testing.T) {
	for _, by := range fixture.Deaths() {
		for victim, giver := range map[string]bool{"giver": true, "taker": false} {
			for moment := range int64(4) {
				if testing.Short() && (by != nodetest.ProcessDeath || moment%2 == 0) {
					continue // each case starts three nodes
				}
				t.Run(fmt.Sprintf("%v of the %s at moment %d", by, victim, moment), func(t *testing.T) {
					fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) { cutOff(t, r, by, giver, moment) })
				})
			}
		}
	}
}

func cutOff(t *testing.T, r *fixture.Cluster, by nodetest.Death, giver bool, moment int64) {
	t.Helper()
	leaving, ids := r.Nodes[1], held(r)
	var asked sync.Map // the machines that have received a batch
	var passed atomic.Int64
	r.Net.Tap(func(s nodetest.Traffic) {
		taker := s.To
		if s.Answer {
			taker = s.From
		}
		if _, got := asked.Load(taker); !got {
			if s.Answer || !strings.Contains(string(s.Data), " /internal/handoff ") {
				return
			}
			asked.Store(taker, nil)
		}
		switch {
		case s.Data == nil, s.From != leaving.Machine.Name() && s.To != leaving.Machine.Name(), passed.Add(1) != moment+1:
		case giver:
			leaving.Kill(by)
		default:
			r.Named(taker).Kill(by)
		}
	})
	leaving.KeepsWork = true
	leaving.Leave()
	start := time.Now()
	if giver {
		r.Until(time.Minute, "the giver is dead", func() bool { return !leaving.Running() })
	} else {
		leaving.Left(start)
	}
	r.Net.Tap(nil)
	if passed.Load() <= moment {
		t.Fatalf("there were only %d moments", passed.Load())
	}
	leaving.KeepsWork = false
	for _, n := range r.Nodes {
		if !n.Running() {
			n.Start()
		}
	}
	runOnce(r, ids)
}

// held submits jobs of many tenants that all stay queued, because their target is paused on every node.
func held(r *fixture.Cluster) (ids []string) {
	r.T.Helper()
	for _, n := range r.Nodes {
		r.Node = n
		r.Override("POST", "/targets/target.test/pause", "")
	}
	for i := range 300 {
		ids = append(ids, r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.User(fmt.Sprint("user-", i%30)))))
	}
	return ids
}

// runOnce resumes the target after in-doubt jobs are resolved, and checks that each job runs once.
func runOnce(r *fixture.Cluster, ids []string) {
	r.T.Helper()
	<-time.After(time.Minute)
	for _, n := range r.Nodes {
		r.Node = n
		r.Override("POST", "/targets/target.test/resume", "")
	}
	r.Idle()
	for i, id := range ids {
		fixture.WantStory(r.T, settledAt(r, r.Nodes[i%3], id), "completed 200: 200; delivered after 1")
	}
	if n := r.Calls(); n != len(ids) {
		r.T.Errorf("%d calls for %d jobs", n, len(ids))
	}
}

// A job that was handed to a node that then crashed is never reported as not found, however long that node is down.
func TestJobHandedToACrashedNodeIsNotReportedMissing(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Status(503).With("Retry-After", "3600"))
		first := r.Nodes[0]
		id := r.SubmitAt(first, r.Submission(fixture.User(r.TenantOf(first))))
		<-time.After(time.Minute)
		first.KeepsWork = true
		first.Stop()
		first.Start()
		<-time.After(20 * time.Second) // until it has discovered the other nodes, but not got the job back
		var holder *nodetest.Node
		for _, n := range r.Nodes[1:] {
			if n.Gauge("aquifer_queue_backlog") > 0 {
				holder = n
			}
		}
		if holder == nil {
			t.Fatal("nobody has taken the job")
		}
		holder.Kill(nodetest.ProcessDeath)
		<-time.After(5 * time.Minute)
		for _, n := range r.Nodes {
			if !n.Running() {
				continue
			}
			var refused *client.Error
			if _, err := n.Client().Get(t.Context(), id); !errors.As(err, &refused) || refused.Status != http.StatusBadGateway {
				t.Errorf("%s says %v", n.Name, err)
			}
		}
		holder.Start()
		r.Target.Reply(nodetest.Text("done"))
		<-time.After(time.Minute)
		fixture.WantStory(t, settledAt(r, first, id), "completed 200: 503 200; delivered after 1")
	}, fixture.WithoutCopies)
}

// A node leaves while its link to one peer is cut. The batch for that peer arrives late, when the node has restarted and resends
// it.
func TestHandoffAcrossACutLink(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		leaving, ids := r.Nodes[1], held(r)
		r.Net.Cut(leaving.Machine, r.Nodes[2].Machine)
		leaving.KeepsWork = true
		leaving.Stop()
		leaving.KeepsWork = false
		r.Net.Heal(leaving.Machine, r.Nodes[2].Machine)
		leaving.Start()
		runOnce(r, ids)
	})
}

// A leaving node hands its unfinished jobs to the next owners of their tenants. No job waits for its return, and none runs twice.
func TestLeavingNodeHandsOffItsJobs(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").Late(2 * time.Second))
		var ids []string
		for i := range 300 {
			ids = append(ids, r.SubmitAt(r.Nodes[i%3], r.Submission(fixture.User(fmt.Sprint("user-", i%30)), fixture.Timeout(time.Minute))))
		}
		leaving := r.Nodes[1]
		leaving.KeepsWork = true // its queues still count the jobs that it handed off
		leaving.Stop()
		if taken := r.Nodes[0].Gauge("aquifer_handoff_jobs_total") + r.Nodes[2].Gauge("aquifer_handoff_jobs_total"); taken < 50 || taken > 150 {
			t.Errorf("%v jobs were taken", taken)
		}
		r.Node = r.Nodes[0]
		for _, id := range ids {
			fixture.WantStory(t, r.Settled(id), "completed 200: 200; delivered after 1")
		}
		r.Idle()
		if n := r.Calls(); n != len(ids) {
			t.Errorf("%d calls for %d jobs", n, len(ids))
		}
		leaving.Start()
		r.Idle()
	})
}
