package models_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func ownAndPaid() func(*node.Config) {
	return fixture.RouteWith(node.Backend{URL: "http://own.test"}, node.Backend{URL: "http://paid.test", SpillAfter: time.Minute})
}

func TestOneUsersFailuresDivertNoOtherUser(t *testing.T) {
	const chat = "/v1/chat/completions?n="
	for name, c := range map[string]struct {
		path  string
		reply nodetest.Reply
	}{
		"a model's 500":   {chat, nodetest.Status(500)},
		"a model's reset": {chat, nodetest.Reset()},
		"a page's 503":    {"/pages/", nodetest.Status(503)},
		"a page's reset":  {"/pages/", nodetest.Reset()},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				startModelServer(s, "paid.test", 0, nil)
				startModelServer(s, "own.test", 0, func(r nodetest.Request) (nodetest.Reply, bool) {
					if strings.Contains(string(r.Body), "malformed") {
						return c.reply, true
					}
					return nodetest.Status(200), false
				})
				time.Sleep(time.Second) // the node finds that the backends have started
				for i := range 12 {
					s.PostPlain(fmt.Sprint(c.path, i), `{"model":"m","x":"malformed"}`, "X-Aqueduct-User-ID", "ada").Wait()
					if fixture.PoolAt(t, s.Node).Members[0].Failing {
						t.Fatalf("the backend is unhealthy after %d failures", i+1)
					}
				}
				s.PostPlain(c.path, `{"model":"m"}`, "X-Aqueduct-User-ID", "bob").Want(t, 200, "own.test")
			}, ownAndPaid())
		})
	}
}

func TestOnlyUserLeavesABrokenBackendThatNoProbeExposes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "paid.test", 0, nil)
		own := startModelServer(s, "own.test", 0, func(nodetest.Request) (nodetest.Reply, bool) { return nodetest.Status(500), true })
		time.Sleep(time.Second)
		for range 100 {
			s.PostPlain("/v1/images/generations", `{"model":"m","prompt":"a well"}`).Wait()
			time.Sleep(time.Second)
		}
		if failed := own.refused.Load(); failed > 8 {
			t.Errorf("%d of 100 calls went to the broken backend", failed)
		}
	}, ownAndPaid())
}

func TestAbandonedCallDivertsOtherUsersOnlyIfAProbeHangsToo(t *testing.T) {
	for hangsOn, want := range map[string]string{"essay": "own.test", "model": "paid.test"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			startModelServer(s, "paid.test", 0, nil)
			startModelServer(s, "own.test", 0, func(r nodetest.Request) (nodetest.Reply, bool) {
				if strings.Contains(string(r.Body), hangsOn) {
					return nodetest.Hang(), true
				}
				return nodetest.Status(200), false
			})
			chat := func(user, prompt string) *fixture.ViaCall {
				return s.PostPlain("/v1/completions", `{"model":"m","prompt":"`+prompt+`"}`, "X-Aqueduct-User-ID", user)
			}
			time.Sleep(time.Second)
			essay := chat("ada", "an essay")
			time.Sleep(5 * time.Second)
			essay.HangUp()
			time.Sleep(100 * time.Millisecond)
			if fixture.PoolAt(t, s.Node).Members[0].Failing {
				t.Error("one abandoned call has made the backend unhealthy")
			}
			chat("ada", "hi").Want(t, 200, want)
			time.Sleep(11 * time.Second)
			chat("bob", "hi").Want(t, 200, want)
		}, ownAndPaid())
	}
}

func TestCallAbandonedBehindARunningStreamIsNoFailure(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		startModelServer(s, "paid.test", 0, nil)
		startEngine(s, "own.test", llmsim.EngineOptions{CacheTokens: 100_000})
		time.Sleep(time.Second)
		defer startTurn(s, prompt(1, 1, 4000), true).HangUp()
		ada := startTurn(s, prompt(2, 1, 4000), false, "X-Aqueduct-User-ID", "ada")
		bob := startTurn(s, prompt(3, 1, 4000), false, "X-Aqueduct-User-ID", "bob")
		time.Sleep(5 * time.Second)
		ada.HangUp()
		bob.HangUp()
		time.Sleep(100 * time.Millisecond)
		if fixture.PoolAt(t, s.Node).Members[0].Failing {
			t.Error("a backend that produces tokens is unhealthy")
		}
	}, ownAndPaid())
}
