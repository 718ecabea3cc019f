package nodetest_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestBackendsRPMAddUpInACluster(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		a, _ := r.startModelServer("a.test", 0, nil), r.startModelServer("b.test", 0, nil)
		time.Sleep(10 * time.Second)
		calls := append(r.startChats(30, "m"), r.startChats(30, "n")...)
		if took := slowest(t, calls); took < 19*time.Second || took > 23*time.Second || a.served.Load() > 21 {
			t.Errorf("60 calls at 180 a minute took %v, and the slower backend got %d", took, a.served.Load())
		}
	}, listing(node.Backend{URL: "http://a.test", RPM: 60}, node.Backend{URL: "http://b.test", RPM: 120}))
}

func TestBackendTPMCountsReportedTokens(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		const body = `{"usage":{"prompt_tokens":950,"completion_tokens":50}}`
		s.target.Reply(nodetest.Status(200).With("Content-Type", "application/json").Body(body).Late(100 * time.Millisecond))
		if took := slowest(t, s.startChats(21, "m")); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("21 calls of 1000 tokens took %v", took)
		}
	}, listing(node.Backend{URL: "http://target.test", TPM: 60_000}))
}

func TestUsersOfDifferentModelsShareABackendsRPM(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.startModelServer("a.test", 100*time.Millisecond, nil)
		ada := s.startChats(20, "m", "X-Aqueduct-User-Id", "ada")
		bob := s.startChats(20, "n", "X-Aqueduct-User-Id", "bob")
		if a, b := slowest(t, ada), slowest(t, bob); (a - b).Abs() > 4*time.Second {
			t.Errorf("equal backlogs took %v and %v", a, b)
		}
	}, listing(node.Backend{URL: "http://a.test", RPM: 60}))
}
