package models_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestBackendsRPMAddUpInACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		a, _ := startModelServer(r.Stage, "a.test", 0, nil), startModelServer(r.Stage, "b.test", 0, nil)
		time.Sleep(10 * time.Second)
		calls := append(r.StartChats(30, "m"), r.StartChats(30, "n")...)
		if took := fixture.Slowest(t, calls); took < 19*time.Second || took > 23*time.Second || a.served.Load() > 21 {
			t.Errorf("60 calls at 180 a minute took %v, and the slower backend got %d", took, a.served.Load())
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", RPM: 60}, node.Backend{URL: "http://b.test", RPM: 120}))
}

func TestBackendTPMCountsReportedTokens(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const body = `{"usage":{"prompt_tokens":950,"completion_tokens":50}}`
		s.Target.Reply(nodetest.Status(200).With("Content-Type", "application/json").Body(body).Late(100 * time.Millisecond))
		if took := fixture.Slowest(t, s.StartChats(21, "m")); took < 20*time.Second || took > 22*time.Second {
			t.Errorf("21 calls of 1000 tokens took %v", took)
		}
	}, fixture.RouteWith(node.Backend{URL: "http://target.test", TPM: 60_000}))
}

func TestUsersOfDifferentModelsShareABackendsRPM(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "a.test", 100*time.Millisecond, nil)
		ada := s.StartChats(20, "m", "X-Aqueduct-User-Id", "ada")
		bob := s.StartChats(20, "n", "X-Aqueduct-User-Id", "bob")
		if a, b := fixture.Slowest(t, ada), fixture.Slowest(t, bob); (a - b).Abs() > 4*time.Second {
			t.Errorf("equal backlogs took %v and %v", a, b)
		}
	}, fixture.RouteWith(node.Backend{URL: "http://a.test", RPM: 60}))
}
