package streams_test

import (
	"fmt"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// losses are the ways in which a node may leave the others. Each returns the function that brings it back.
var losses = map[string]func(*scene, *nodetest.Node) (back func()){
	"killed":    func(_ *scene, n *nodetest.Node) func() { n.Kill(nodetest.ProcessDeathWithFIN); return n.Start },
	"power cut": func(_ *scene, n *nodetest.Node) func() { n.Kill(nodetest.PowerCut); return n.Start },
	"frozen":    func(_ *scene, n *nodetest.Node) func() { n.Freeze(); return n.Thaw },
	"cut off":   func(s *scene, n *nodetest.Node) func() { s.Cut(n, true); return func() { s.Cut(n, false) } },
}

func TestStreamsOutlastTheirOwner(t *testing.T) {
	const slots, tokens = 12, 200
	routes := map[string]func(*node.Config){
		"pool": withSlots(slots),
		"url": func(c *node.Config) {
			fixture.OwnPort(node.Route{URL: "http://gpu.test"})(c) // with a port, it has an owner
			c.Targets.Hosts = map[string]node.Target{"gpu.test": {RPS: 100, MaxConcurrent: slots, Timeout: time.Minute}}
		},
	}
	providers := map[string]string{"pool": "gossip", "url": "static"}
	for name, lose := range losses {
		for kind, route := range routes {
			t.Run(name+"/"+kind, func(t *testing.T) {
				play(t, providers[kind], func(t *testing.T, s *scene) {
					calls := s.askCarriers(2, "ada", tokens, "Prefill", "8") // these have no response yet
					for range slots - 2 {
						calls = append(calls, s.ask(s.carriers[1], "ada", tokens)) // far more than one node's share
					}
					time.Sleep(5 * time.Second)
					back := lose(s, s.owner)
					time.Sleep(10 * time.Millisecond)
					s.askCarriers(2, "bob", 10) // these may reach the lost owner
					time.Sleep(5 * time.Second)
					later := s.askCarriers(slots, "bob", tokens)
					wantWhole(t, tokens, append(calls, later...)...)
					if _, most, _ := s.model.state(); most != slots {
						t.Errorf("the model has had %d requests at once; want %d", most, slots)
					}
					back()
					s.wantUsage("ada", slots, tokens)
				}, route)
			})
		}
	}
}

func TestNextOwnerUsesTheSlotsThatStrandedStreamsLeave(t *testing.T) {
	play(t, "gossip", func(t *testing.T, s *scene) {
		long := s.askCarriers(4, "ada", 600)
		time.Sleep(time.Second)
		s.owner.Kill(nodetest.ProcessDeath)
		time.Sleep(10 * time.Second)
		later := s.askCarriers(12, "bob", 100)
		time.Sleep(3 * time.Second)
		if open, _, _ := s.model.state(); open != 12 {
			t.Errorf("%d of 12 slots are in use", open)
		}
		wantWhole(t, 100, later...)
		wantWhole(t, 600, long...)
	}, withSlots(12))
}

func TestStreamsOutlastAnOwnerThatStops(t *testing.T) {
	for _, tokens := range []int{100, 900} { // the shutdown waits only for the first
		t.Run(fmt.Sprint(tokens), func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				calls := s.askCarriers(4, "ada", tokens)
				time.Sleep(time.Second)
				s.owner.Stop()
				s.owner.Start()
				wantWhole(t, tokens, calls...)
				s.wantUsage("ada", 4, int64(tokens))
			}, withSlots(4), func(c *node.Config) { c.ShutdownTimeoutSeconds = 40 })
		})
	}
}

func TestStrandedStreamEndsWithItsClientOrItsTimeout(t *testing.T) {
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				left, hung := s.ask(s.Node, "ada", 150), s.ask(s.Node, "bob", 10, "End", "hang")
				time.Sleep(2 * time.Second)
				defer lose(s, s.owner)()
				left.HangUp()
				time.Sleep(3 * time.Second)
				if open, _, _ := s.model.state(); open != 1 {
					t.Errorf("%d requests are open after a hang-up; want 1", open)
				}
				if hung.Wait(); hung.Status != http.StatusOK || hung.Err == nil || hung.Took.Round(time.Second) != 20*time.Second {
					t.Errorf("a stream that hangs has ended after %v with %d and %v", hung.Took, hung.Status, hung.Err)
				}
			}, withSlots(4), func(c *node.Config) { c.Targets.Default.Timeout = 20 * time.Second })
		})
	}
}

func TestLostCarrierFreesItsSlots(t *testing.T) {
	for _, name := range []string{"killed", "power cut", "frozen"} {
		t.Run(name, func(t *testing.T) {
			play(t, "static", func(t *testing.T, s *scene) {
				lost := s.carriers[1]
				broken := s.ask(lost, "ada", 1000)
				time.Sleep(10 * time.Second)
				back := losses[name](s, lost)
				if c := s.ask(s.Node, "bob", 10).Want(t, http.StatusOK, lastEvent); c.Took > 10*time.Second {
					t.Errorf("the next call took %v", c.Took)
				}
				// The latest report came two seconds before the loss. Tokens are due at the same instants as its timers.
				estimate := regexp.MustCompile(`^1 calls, 1 failures, 5 tokens in, 8[0-4] out$`)
				if got := s.usageOf("ada"); name == "killed" && !estimate.MatchString(got) {
					t.Errorf("the owner has estimated %s", got)
				}
				broken.HangUp()
				back()
			}, withSlots(1))
		})
	}
}

func TestStreamInItsPrefillOutlastsAPauseOfItsCarrier(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		calls := []*fixture.ViaCall{s.ask(s.Node, "bob", 50, "Prefill", "3"), s.ask(s.Node, "ada", 50, "Prefill", "12")}
		time.Sleep(time.Second)
		s.Node.Freeze()
		time.Sleep(8 * time.Second)
		s.Node.Thaw()
		wantWhole(t, 50, calls...)
		s.wantUsage("ada", 1, 50)
	}, withSlots(4))
}

func TestPausedBackendShowsItsStrandedStreams(t *testing.T) {
	play(t, "static", func(t *testing.T, s *scene) {
		calls := s.askCarriers(2, "ada", 200)
		time.Sleep(time.Second)
		s.owner.Kill(nodetest.ProcessDeath)
		time.Sleep(time.Second)
		if _, err := s.Node.Client().SetPaused(t.Context(), "gpu.test", "", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if list, err := s.Node.Client().ListTargets(t.Context()); err != nil || list.Backends[0].InFlight != 2 {
			t.Errorf("the paused backend is shown as %+v, %v", list.Backends, err)
		}
		wantWhole(t, 200, calls...)
	}, withSlots(4))
}
