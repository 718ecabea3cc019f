package nodetest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// tenTokens is a completion with 7 input tokens, of which 4 are cached, and 3 output tokens.
func tenTokens() nodetest.Reply {
	return nodetest.Status(200).With("Content-Type", "application/json").
		Body(`{"choices":[{}],"usage":{"prompt_tokens":7,"completion_tokens":3,"prompt_tokens_details":{"cached_tokens":4}}}`)
}

func (s *stage) startCountedCall(headers ...string) *viaCall {
	return s.startViaRequest("POST", "/via/api/chat/completions", `{"model":"small"}`, append(headers, "X-Aqueduct-User-Id", "ada")...)
}

// wantUsage checks a node's report of the calls of startCountedCall, and returns it.
func wantUsage(t *testing.T, n *nodetest.Node, served, failed int64) client.UsageReport {
	t.Helper()
	report, err := n.Client().Usage(t.Context(), client.UsageQuery{UserID: "ada", Route: "api", Model: "small"})
	if err != nil || len(report.Usage) != 1 {
		t.Fatalf("%s: got %+v, %v", n.Name, report, err)
	}
	if r := report.Usage[0]; r.Calls != served+failed || r.Failures != failed || r.TotalTokens != 10*served || r.CachedTokens != 4*served {
		t.Errorf("%s: got %+v, want %d served and %d failed", n.Name, r, served, failed)
	}
	return report
}

func TestUsageCountsEachCallOnceAndOutlastsAPowerCut(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(400), nodetest.Status(429).With("Retry-After", "3"), tenTokens())
		s.startCountedCall().want(t, 400, "")
		s.startCountedCall().want(t, 200, "")
		for range 2 {
			s.startCountedCall("Idempotency-Key", "once").want(t, 200, "")
		}
		s.startCountedCall("Prefer", "respond-async").want(t, 202, "")
		s.node.WaitIdle()
		_, _, metrics := s.send("GET", "/metrics", nil, nil)
		if !strings.Contains(metrics, `aquifer_model_tokens_total{backend="",model="small",route="api",type="input"} 9`) {
			t.Error("the metrics lack the input tokens that were not cached")
		}
		lines := slices.DeleteFunc(s.node.Log(), func(line string) bool { return !strings.Contains(line, "cached_tokens") })
		if len(lines) != 4 {
			t.Errorf("the call log has %q", lines)
		}
		time.Sleep(5 * time.Second)
		s.node.Kill(nodetest.PowerCut)
		s.node.Start()
		s.startCountedCall().want(t, 200, "")
		s.node.Stop()
		s.node.Start()
		if waited := wantUsage(t, s.node, 4, 1).Usage[0].WaitSeconds; waited < 3 {
			t.Errorf("the calls waited %v s", waited)
		}
	}, route(0), func(c *node.Config) { c.LogCalls = true })
}

func TestUsageStaysInTheClusterWhenItsNodeLeaves(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.target.Reply(tenTokens().Late(10 * time.Second))
		var calls []*viaCall
		for range 2 * poolSlots { // half of them wait, and move
			calls = append(calls, r.startCountedCall())
		}
		time.Sleep(time.Second)
		r.startCountedCall("Prefer", "respond-async").want(t, 202, "") // its job is handed off
		owner.Stop()
		servedBy(t, calls)
		time.Sleep(time.Minute)
		wantUsage(t, r.node, 2*poolSlots+1, 0)
		owner.Start()
		time.Sleep(5 * time.Second)
		wantUsage(t, owner, 2*poolSlots+1, 0)
	})
}

func TestUsageOfADeadNodeIsReportedByItsPeers(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, owner *nodetest.Node) {
		r.target.Reply(tenTokens())
		r.startCountedCall().want(t, 200, "")
		time.Sleep(1100 * time.Millisecond)
		owner.Kill(nodetest.PowerCut)
		if missing := wantUsage(t, r.node, 1, 0).MissingNodes; len(missing) != 1 {
			t.Errorf("missing nodes: %v", missing)
		}
	})
}

func TestUsageCountsBackendTimeOnceAndWithoutTheWaitInAnotherRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad-1", "iad-2"}, func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		var calls []*viaCall
		for _, user := range slices.Repeat([]string{"ada", "bob", "bob", "bob"}, gpuSlots) {
			calls = append(calls, s.startVia("X-Aqueduct-User-Id", user))
		}
		wantAllServed(t, calls)
		time.Sleep(5 * time.Second)
		for name, n := range s.nodes {
			report, err := n.Client().Usage(t.Context(), client.UsageQuery{})
			if err != nil || len(report.Usage) != 2 {
				t.Fatalf("%s: got %+v, %v", name, report, err)
			}
			if ada := report.Usage[0]; ada.BackendSeconds != gpuSlots*gpuTime.Seconds() || ada.BackendShare != 0.25 {
				t.Errorf("%s: got %+v", name, ada)
			}
		}
	})
}
