package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestFailingBackendGetsProbesInsteadOfCalls(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{
		"hangs": nodetest.Hang(), "500": nodetest.Status(500), "503": nodetest.Status(503), "resets": nodetest.Reset(),
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				key := []string{"Authorization", "Bearer k"}
				newListingServer(s, "a.test", modelBehaviour{listed: []string{"m"}, key: "k"})
				b := newListingServer(s, "b.test", modelBehaviour{listed: []string{"m"}, key: "k", inference: &reply})
				serveRoute(s, twoBackends())
				for range 100 {
					if fixture.PoolAt(t, s.Node).Members[1].Failing {
						break
					}
					s.StartModelCall("m", key...).Wait()
				}
				failed, _ := b.posts()
				for range 30 {
					time.Sleep(10 * time.Second)
					wantServedBy(s, "a.test", "m", key...)
				}
				if calls, probes := b.posts(); calls != failed || probes < 5 || probes > 15 {
					t.Errorf("in five minutes, the unhealthy backend got %d calls and %d probes", calls-failed, probes)
				}

				b.change(func(m *modelBehaviour) { m.inference = nil })
				s.Until(75*time.Second, "a probe ends the rest", func() bool { return !fixture.PoolAt(t, s.Node).Members[1].Failing })
				for range 6 {
					s.StartModelCall("m", key...).Want(t, 200, "")
				}
				if calls, _ := b.posts(); calls == failed {
					t.Error("the backend gets no calls after its recovery")
				}
			}, func(c *node.Config) { c.Targets.Default.Timeout = 5 * time.Second })
		})
	}
}

func TestBackendThatAppearsIsUsedWithinASecond(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		newListingServer(s, "a.test", llamaWith("small"))
		b := newListingServer(s, "b.test", llamaWith("large"))
		b.Stop()
		serveRoute(s, twoBackends())
		time.Sleep(time.Hour)
		b.Start()
		time.Sleep(600 * time.Millisecond)
		wantServedBy(s, "a.test", "small")
		wantServedBy(s, "b.test", "large")
		if _, probes := b.posts(); probes != 0 {
			t.Errorf("a backend that had only refused connections ran %d probes", probes)
		}
	})
}

func TestCallFailsSoonIfNoBackendWasEverReached(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test").Stop()
		s.Fleet.Target("b.test").Stop()
		serveRoute(s, twoBackends())
		if c := s.StartModelCall("m").Want(t, http.StatusBadGateway, "connect_refused"); c.Took > 20*time.Second {
			t.Errorf("the error took %v", c.Took)
		}
	})
}

func TestHungBackendWithoutModelsGetsNoCallUntilItResponds(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Fleet.Target("a.test")
		b := s.Fleet.Target("b.test")
		b.Reply(nodetest.Hang())
		serveRoute(s, twoURLs())
		s.StartVia().Wait()
		s.StartVia().Wait()
		for range 20 {
			time.Sleep(3 * time.Second)
			fixture.WantAllServed(t, s.StartCalls(4))
		}
		b.Reply(nodetest.Status(http.StatusOK))
		time.Sleep(6 * time.Second)
		fixture.WantAllServed(t, s.StartCalls(4))
		if fixture.PoolAt(t, s.Node).Members[1].Failing {
			t.Error("the backend is still unhealthy")
		}
	}, func(c *node.Config) { c.Targets.Default.Timeout = 5 * time.Second })
}
