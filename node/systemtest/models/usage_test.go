package models_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestUsageCountsEachCallOnceAndOutlastsAPowerCut(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(400), nodetest.Status(429).With("Retry-After", "3"), fixture.TenTokens())
		s.StartCountedCall().Want(t, 400, "")
		s.StartCountedCall().Want(t, 200, "")
		for range 2 {
			s.StartCountedCall("Idempotency-Key", "once").Want(t, 200, "")
		}
		s.StartCountedCall("Prefer", "respond-async").Want(t, 202, "")
		s.Node.WaitIdle()
		_, _, metrics := s.Send("GET", "/metrics", nil, nil)
		if !strings.Contains(metrics, `aquifer_model_tokens_total{backend="",model="small",route="api",type="input"} 9`) {
			t.Error("the metrics lack the input tokens that were not cached")
		}
		lines := slices.DeleteFunc(s.Node.Log(), func(line string) bool { return !strings.Contains(line, "cached_tokens") })
		if len(lines) != 4 {
			t.Errorf("the call log has %q", lines)
		}
		time.Sleep(5 * time.Second)
		s.Node.Kill(nodetest.PowerCut)
		s.Node.Start()
		s.StartCountedCall().Want(t, 200, "")
		s.Node.Stop()
		s.Node.Start()
		if waited := fixture.WantUsage(t, s.Node, 4, 1).Usage[0].WaitSeconds; waited < 3 {
			t.Errorf("the calls waited %v s", waited)
		}
	}, fixture.Route(0), func(c *node.Config) { c.LogCalls = true })
}

func TestUsageStaysInTheClusterWhenItsNodeLeaves(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		r.Target.Reply(fixture.TenTokens().Late(10 * time.Second))
		var calls []*fixture.ViaCall
		for range 2 * fixture.PoolSlots { // half of them wait, and move
			calls = append(calls, r.StartCountedCall())
		}
		time.Sleep(time.Second)
		r.StartCountedCall("Prefer", "respond-async").Want(t, 202, "") // its job is handed off
		owner.Stop()
		fixture.ServedBy(t, calls)
		time.Sleep(time.Minute)
		fixture.WantUsage(t, r.Node, 2*fixture.PoolSlots+1, 0)
		owner.Start()
		time.Sleep(5 * time.Second)
		fixture.WantUsage(t, owner, 2*fixture.PoolSlots+1, 0)
	})
}

func TestUsageOfADeadNodeIsReportedByItsPeers(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, owner *nodetest.Node) {
		r.Target.Reply(fixture.TenTokens())
		r.StartCountedCall().Want(t, 200, "")
		time.Sleep(1100 * time.Millisecond)
		owner.Kill(nodetest.PowerCut)
		if missing := fixture.WantUsage(t, r.Node, 1, 0).MissingNodes; len(missing) != 1 {
			t.Errorf("missing nodes: %v", missing)
		}
	})
}

func TestUsageCountsBackendTimeOnceAndWithoutTheWaitInAnotherRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		var calls []*fixture.ViaCall
		for _, user := range slices.Repeat([]string{"ada", "bob", "bob", "bob"}, fixture.GPUSlots) {
			calls = append(calls, s.StartVia("X-Aqueduct-User-Id", user))
		}
		fixture.WantAllServed(t, calls)
		time.Sleep(5 * time.Second)
		for name, n := range s.Nodes {
			report, err := n.Client().Usage(t.Context(), client.UsageQuery{})
			if err != nil || len(report.Usage) != 2 {
				t.Fatalf("%s: got %+v, %v", name, report, err)
			}
			if ada := report.Usage[0]; ada.BackendSeconds != fixture.GPUSlots*fixture.GPUTime.Seconds() || ada.BackendShare != 0.25 {
				t.Errorf("%s: got %+v", name, ada)
			}
		}
	})
}

func TestUsageEstimatesAnAttemptThatACrashInterrupted(t *testing.T) {
	for name, headers := range map[string][]string{"keyed": {"Idempotency-Key", "once"}, "attached": nil} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Hang(), fixture.TenTokens())
				s.StartCountedCall(headers...)
				time.Sleep(10 * time.Second)
				s.Node.Kill(nodetest.ProcessDeath)
				s.Node.Start()
				s.StartCountedCall(headers...).Want(t, 200, "")
				s.Node.Stop() // a second start must not count the attempt again
				s.Node.Start()
				report, err := s.Node.Client().Usage(t.Context(), client.UsageQuery{UserID: "ada"})
				if err != nil || len(report.Usage) != 1 {
					t.Fatalf("got %+v, %v", report, err)
				}
				if r := report.Usage[0]; r.InputTokens <= 7 || r.OutputTokens != 3 || r.EstimatedCalls != 1 {
					t.Errorf("got %+v, want one reported attempt and one estimate", r)
				}
			}, fixture.Route(0))
		})
	}
}

func TestUsageCountsOnlyTheJobsForARoutesModelAPI(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(fixture.TenTokens())
		ask := func(path string) func(*client.Submission) {
			return func(sub *client.Submission) {
				sub.UserID, sub.URL, sub.Body = "ada", "http://target.test"+path, []byte(`{"model":"small"}`)
			}
		}
		for _, path := range []string{"/v1/chat/completions", "/v10/chat/completions", "/v1/orders"} {
			s.Ended(s.Submit(ask(path), fixture.DelayedBy(time.Minute)))
		}
		s.CallWith(fixture.CallOf(s.Submission(ask("/v1/chat/completions"))))
		s.Node.WaitIdle()
		if waited := fixture.WantUsage(t, s.Node, 2, 0).Usage[0].WaitSeconds; waited > 10 {
			t.Errorf("the delay counts as a wait of %v s", waited)
		}
		if all, err := s.Node.Client().Usage(t.Context(), client.UsageQuery{}); err != nil || len(all.Usage) != 1 {
			t.Errorf("got %+v, %v", all, err)
		}
	}, fixture.Route(0))
}
