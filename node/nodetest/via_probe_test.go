package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestFailingBackendGetsProbesInsteadOfCalls(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{
		"hangs": nodetest.Hang(), "500": nodetest.Status(500), "503": nodetest.Status(503), "resets": nodetest.Reset(),
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, s *stage) {
				key := []string{"Authorization", "Bearer k"}
				s.listingServer("a.test", modelBehaviour{listed: []string{"m"}, key: "k"})
				b := s.listingServer("b.test", modelBehaviour{listed: []string{"m"}, key: "k", inference: &reply})
				s.serveRoute(twoBackends())
				for range 100 {
					if poolAt(t, s.node).Members[1].Failing {
						break
					}
					s.startModelCall("m", key...).wait()
				}
				failed, _ := b.posts()
				for range 30 {
					time.Sleep(10 * time.Second)
					s.wantServedBy("a.test", "m", key...)
				}
				if calls, probes := b.posts(); calls != failed || probes < 5 || probes > 15 {
					t.Errorf("in five minutes, the unhealthy backend got %d calls and %d probes", calls-failed, probes)
				}

				b.change(func(m *modelBehaviour) { m.inference = nil })
				s.Until(75*time.Second, "a probe ends the rest", func() bool { return !poolAt(t, s.node).Members[1].Failing })
				for range 6 {
					s.startModelCall("m", key...).want(t, 200, "")
				}
				if calls, _ := b.posts(); calls == failed {
					t.Error("the backend gets no calls after its recovery")
				}
			}, func(c *node.Config) { c.Targets.Default.Timeout = 5 * time.Second })
		})
	}
}

func TestBackendThatAppearsIsUsedWithinASecond(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.listingServer("a.test", llamaWith("small"))
		b := s.listingServer("b.test", llamaWith("large"))
		b.Stop()
		s.serveRoute(twoBackends())
		time.Sleep(time.Hour)
		b.Start()
		time.Sleep(600 * time.Millisecond)
		s.wantServedBy("a.test", "small")
		s.wantServedBy("b.test", "large")
		if _, probes := b.posts(); probes != 0 {
			t.Errorf("a backend that had only refused connections ran %d probes", probes)
		}
	})
}

func TestCallFailsSoonIfNoBackendWasEverReached(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.Target("a.test").Stop()
		s.Target("b.test").Stop()
		s.serveRoute(twoBackends())
		if c := s.startModelCall("m").want(t, http.StatusBadGateway, "connect_refused"); c.took > 20*time.Second {
			t.Errorf("the error took %v", c.took)
		}
	})
}

func TestHungBackendWithoutModelsGetsNoCallUntilItResponds(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.Target("a.test")
		b := s.Target("b.test")
		b.Reply(nodetest.Hang())
		s.serveRoute(twoURLs())
		s.startVia().wait()
		s.startVia().wait()
		for range 20 {
			time.Sleep(3 * time.Second)
			wantAllServed(t, s.startCalls(4))
		}
		b.Reply(nodetest.Status(http.StatusOK))
		time.Sleep(6 * time.Second)
		wantAllServed(t, s.startCalls(4))
		if poolAt(t, s.node).Members[1].Failing {
			t.Error("the backend is still unhealthy")
		}
	}, func(c *node.Config) { c.Targets.Default.Timeout = 5 * time.Second })
}
