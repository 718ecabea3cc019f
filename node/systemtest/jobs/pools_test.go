package jobs_test

import (
	"math"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func submitToPool(s *fixture.Stage, n int, edit ...func(*client.Submission)) (ids []string) {
	s.T.Helper()
	for range n {
		ids = append(ids, s.Submit(append(edit, fixture.ToPool)...))
	}
	return ids
}

// peakPerSecond returns the most requests that a server received within any one second.
func peakPerSecond(server *nodetest.Server) (peak int) {
	requests, first := server.Requests(), 0
	for i, r := range requests {
		for r.At.Sub(requests[first].At) >= time.Second {
			first++
		}
		peak = max(peak, i-first+1)
	}
	return peak
}

func TestPoolSharesJobsByCapacity(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		big, small, start := s.PoolMember("big", 100), s.PoolMember("small", 25), time.Now()
		big.Reply(nodetest.Status(200).Late(200 * time.Millisecond))
		submitToPool(s, 500)
		s.Node.WaitIdle()
		nBig, nSmall := len(big.Requests()), len(small.Requests())
		took := big.Requests()[nBig-1].At.Sub(start)
		t.Logf("%d to %d in %v; peaks %d and %d", nBig, nSmall, took, peakPerSecond(big), peakPerSecond(small))
		if ratio := float64(nBig) / float64(nSmall); nBig+nSmall != 500 || math.Abs(ratio/4-1) > 0.05 {
			t.Errorf("the members got %d and %d requests, want 500 at 4 to 1", nBig, nSmall)
		}
		if peakPerSecond(big) > 100 || peakPerSecond(small) > 25 || took > 4200*time.Millisecond {
			t.Errorf("want 125 requests per second, within each member's capacity")
		}
		// The first two jobs start at the same instant, so either of them can get the first member.
		first := big.Requests()[0]
		j := s.Get(first.Header.Get("X-Aqueduct-Job-Id"))
		if j.PoolID != "gpu" || j.URL != "" || j.Attempts[0].MemberID != "big" || first.Path != "/infer" || string(first.Body) != "question" {
			t.Errorf("job %+v, request %+v", j, first)
		}
	})
}

func TestPoolMemberKilledUnderLoadFailsNoJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		big, small := s.PoolMember("big", 100), s.PoolMember("small", 25)
		big.Reply(nodetest.Status(200).Late(300 * time.Millisecond))
		ids := submitToPool(s, 700, retries(1)) // one retry is enough only if it goes to the other member
		time.Sleep(time.Second)
		big.Stop()
		s.Node.WaitIdle()
		retried := 0
		for _, id := range ids {
			j := s.Get(id)
			if retried += len(j.Attempts) - 1; j.Status != job.Completed {
				t.Errorf("job went %q: %+v", fixture.Story(j), j.Attempts)
			}
		}
		t.Logf("%d jobs retried; peak of the survivor %d", retried, peakPerSecond(small))
		if retried < 20 || peakPerSecond(small) > 25 {
			t.Errorf("%d retries, and the surviving member got %d requests in a second", retried, peakPerSecond(small))
		}
		if p := fixture.PoolAt(t, s.Node); p.MemberCount != 1 || s.Node.Gauge("aquifer_pool_evictions_total") != 1 {
			t.Errorf("the dead member was not evicted: %+v", p)
		}
	})
}

func TestEmptyPoolHoldsItsJobsAndBlocksNothing(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		id := s.Submit(fixture.ToPool)
		fixture.WantStory(t, s.Settled(s.Submit()), "completed 200: 200; delivered after 1")
		s.Node.KeepsWork = true
		if took := s.Node.Stop(); took > 5*time.Second {
			t.Errorf("the shutdown waited %v for the empty pool", took)
		}
		s.Node.Start()
		time.Sleep(time.Minute)
		if j := s.Get(id); j.Waiting == nil || j.Waiting.For != "pool_empty" || len(j.Attempts) != 0 {
			t.Errorf("waiting %+v after %d attempts", j.Waiting, len(j.Attempts))
		}
		if p := fixture.PoolAt(t, s.Node); p.ID != "gpu" || p.Backlog != 1 || p.MemberCount != 0 {
			t.Errorf("pool %+v", p)
		}
		s.PoolMember("first", 1)
		fixture.WantStory(t, s.Ended(id), "completed 200: 200; none")
	})
}

func TestPoolMemberLeavesBySilenceOrRemoval(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		r := client.Registration{MemberID: "rack/1 a", Address: s.Target.URL("/"), CapacityRPS: 5}
		s.Heartbeat(r)
		time.Sleep(80 * time.Second)
		r.CapacityRPS = 7
		s.Heartbeat(r)
		time.Sleep(89 * time.Second)
		if h, err := s.Node.Client().Health(t.Context()); err != nil || (*h.Pools)["gpu"].TotalCapacityRPS != 7 {
			t.Fatalf("within three intervals of the heartbeat: %+v, %v", h.Pools, err)
		}
		time.Sleep(3 * time.Second)
		if p := fixture.PoolAt(t, s.Node); p.ID != "" {
			t.Errorf("after three intervals: %+v", p)
		}
		s.Heartbeat(r)
		if err := s.Node.Client().RemoveMember(t.Context(), "gpu", r.MemberID); err != nil {
			t.Error(err)
		}
		if err := s.Node.Client().RemoveMember(t.Context(), "gpu", r.MemberID); !fault.Is(err, fault.NotFound) {
			t.Errorf("second removal: %v", err)
		}
	})
}

func TestPressureSlowsOnlyItsPoolMember(t *testing.T) {
	for _, reply := range []struct {
		name string
		nodetest.Reply
	}{
		{"408", nodetest.Status(408)}, {"425", nodetest.Status(425)}, {"429", nodetest.Status(429)},
		{"retry after", nodetest.Status(429).With("Retry-After", "30")}, {"rate header", nodetest.Status(200).With("X-Aqueduct-Rps", "1")},
	} {
		t.Run(reply.name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				busy, healthy := s.PoolMember("busy", 10), s.PoolMember("healthy", 10)
				busy.Reply(reply.Reply)
				submitToPool(s, 60)
				time.Sleep(4 * time.Second)
				m := fixture.PoolAt(t, s.Node).Members[0]
				if m.Reputation != 1 || m.EffectiveRPS > 1 || len(busy.Requests()) > 6 || len(healthy.Requests()) < 38 {
					t.Errorf("%+v got %d requests, and the healthy member %d", m, len(busy.Requests()), len(healthy.Requests()))
				}
			})
		})
	}
}

func TestPoolWaitsOutTheRetryAfterOfItsOnlyMember(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		only := s.PoolMember("only", 1)
		only.Reply(nodetest.Status(429).With("Retry-After", "20"), nodetest.Status(200))
		ids := submitToPool(s, 2)
		time.Sleep(19 * time.Second)
		if w := s.Get(ids[1]).Waiting; w == nil || w.For != "retry_after" || len(only.Requests()) != 1 {
			t.Errorf("waiting %+v after %d requests", w, len(only.Requests()))
		}
		fixture.WantStory(t, s.Ended(ids[0]), "completed 200: 429 200; none")
	})
}

func TestPoolObeysItsFileEntryAndOverrides(t *testing.T) {
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		member := s.PoolMember("m", 10)
		s.LoadYAML(path, `{defaults: {rps: 1}, pools: {gpu: {rps: 240/min}}}`)
		submitToPool(s, 20)
		s.Node.WaitIdle()
		if got := peakPerSecond(member); got < 4 || got > 5 {
			t.Errorf("%d requests in a second, want the 4 of the file", got)
		}
		s.Send(http.MethodPut, "/targets/pool@gpu/limits", strings.NewReader(`{"rps":1000}`), nil)
		s.Send(http.MethodPost, "/targets/pool@gpu/pause", nil, nil)
		id := submitToPool(s, 30)[0]
		time.Sleep(time.Minute)
		if _, _, body := s.Send(http.MethodGet, "/jobs?status=queued&target=pool@gpu", nil, nil); !strings.Contains(body, id) {
			t.Errorf("the job of the paused pool is not listed as queued: %s", body)
		}
		s.Send(http.MethodPost, "/targets/pool@gpu/resume", nil, nil)
		s.Node.WaitIdle()
		if got := peakPerSecond(member); got != 10 {
			t.Errorf("%d requests in a second, want the member's capacity of 10", got)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestPoolBudgetFollowsReportedTokenUsage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.LoadYAML(path, `pools: {gpu: {cost: llm_tokens, cost_per_minute: 6000}}`)
		member := s.PoolMember("m", 1)
		member.Reply(nodetest.Status(200).With("Content-Type", "application/json").Body(`{"usage":{"prompt_tokens":1000,"completion_tokens":2000}}`))
		submitToPool(s, 8)
		time.Sleep(30 * time.Second)
		if n := len(member.Requests()); n < 1 || n > 4 {
			t.Errorf("%d requests of 3,000 tokens in 30 s, with a budget of 6,000 a minute", n)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestProxyQueuesAPoolJob(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.PoolMember("m", 10).Reply(nodetest.Text("inferred"))
		status, _, body := s.Send(http.MethodPost, "/proxy", strings.NewReader(`{"user_id":"u","idempotent_key":"k","method":"GET","pool_id":"gpu"}`), nil)
		if status != http.StatusOK || !strings.Contains(body, `"reason":"pool_routed"`) || !strings.Contains(body, `"body":"inferred"`) {
			t.Errorf("%d %s", status, body)
		}
	})
}

func TestPoolAddressesPassTheEgressGuard(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		private := s.Add(nodetest.NewServer(s.Net.MachineAt("private.test", "10.1.2.3"), "80"))
		r := client.Registration{MemberID: "a-private", Address: "http://10.1.2.3/", CapacityRPS: 10}
		if err := s.Node.Client().RegisterMember(t.Context(), "gpu", r); !fault.Is(err, fault.Invalid) || !strings.Contains(err.Error(), "egress guard") {
			t.Errorf("registration of a blocked address: %v", err)
		}
		r.Address = "http://private.test/" // only the connection reveals the address
		s.Heartbeat(r)
		s.PoolMember("public", 10)
		fixture.WantStory(t, s.Ended(s.Submit(fixture.ToPool)), "completed 200: connect_refused 200; none")
		if n := len(private.Requests()); n != 0 {
			t.Errorf("the blocked address got %d requests", n)
		}
	}, func(c *node.Config) { c.Egress = "public" })
}

func TestClusterStaysWithinAPoolMembersCapacity(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until every node has counted the others
		member := r.PoolMember("m", 30)
		for _, n := range r.Nodes {
			submitToPool(r.Stage, 50, fixture.User(r.TenantOf(n)))
		}
		r.Idle()
		requests, senders := member.Requests(), map[string]int{}
		for _, q := range requests {
			senders[q.Header.Get("X-Aqueduct-Node-Id")]++
		}
		t.Logf("peak %d; senders %v", peakPerSecond(member), senders)
		if len(requests) != 150 || len(senders) != 3 || peakPerSecond(member) != 30 {
			t.Errorf("%d requests from %v with a peak of %d in a second, want 150 from 3 nodes at 30", len(requests), senders, peakPerSecond(member))
		}
		if err := r.Nodes[2].Client().RemoveMember(t.Context(), "gpu", "m"); err != nil {
			t.Fatal(err)
		}
		for _, n := range r.Nodes {
			if p := fixture.PoolAt(t, n); p.MemberCount != 0 {
				t.Errorf("%s still has the removed member: %+v", n.Name, p)
			}
		}
	})
}

func TestPoolJobsAndMembersSurviveANodeRestart(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		leaving := r.Nodes[2]
		id := r.Submit(fixture.ToPool, fixture.User(r.TenantOf(leaving)))
		leaving.KeepsWork = true // its gauges still count the job that it hands off
		leaving.Stop()
		r.PoolMember("m", 30)
		fixture.WantStory(t, r.Ended(id), "completed 200: 200; none")
		leaving.Start()
		r.Until(20*time.Second, "the restarted node has the member", func() bool { return fixture.PoolAt(t, leaving).MemberCount == 1 })
	})
}
