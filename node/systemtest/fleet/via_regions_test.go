package fleet_test

import (
	"bytes"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestViaFailsOverToTheNearestRegionThatIsUp(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		if c := s.StartVia().Want(t, 200, "ord"); c.ServedBy() != "" {
			t.Errorf("a local response is marked as from %q", c.ServedBy())
		}
		s.GPUs["ord"].Stop()
		if c := s.StartVia().WantFrom(t, "iad"); c.Took > fixture.GPUTime+100*time.Millisecond || c.Header.Get("X-Aqueduct-Backend") != "region:iad" {
			t.Errorf("the call took %v at %q", c.Took, c.Header.Get("X-Aqueduct-Backend"))
		}
		s.GPUs["iad"].Stop() // iad declines the next call, and does not pass it on
		s.StartVia().WantFrom(t, "ams")
		if hops := s.Nodes["iad"].Gauge("aquifer_route_hops_total"); hops != 0 {
			t.Errorf("iad has sent %v hops", hops)
		}
		s.GPUs["ams"].Stop()
		if c := s.StartVia().Want(t, http.StatusBadGateway, "connect_refused"); c.Took > 15*time.Second {
			t.Errorf("without any backend, the error took %v", c.Took)
		}
		s.GPUs["ord"].Start()
		time.Sleep(time.Second)
		s.StartVia().Want(t, 200, "ord")
		s.WantExecuted("ord 2, iad 1, ams 1")
	})
}

func TestViaFailsOverToAFartherRegionWithAShorterWait(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		own := s.At("iad").StartCalls(2 * fixture.GPUSlots)
		time.Sleep(600 * time.Millisecond)
		s.StartVia().WantFrom(t, "ams")
		countCrossed(t, own)
	})
}

func TestViaLeavesARegionOnlyForTheListedOnes(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		s.GPUs["iad"].Stop()
		s.StartVia().WantFrom(t, "ams")
		s.At("iad").StartVia().Want(t, http.StatusBadGateway, "connect_refused")
		s.WantExecuted("ord 0, iad 0, ams 1")
	}, func(c *node.Config) {
		fixture.SpillTo(map[string][]string{"ord": {"ord", "ams"}}[c.Regions.Self]...)(c)
	})
}

func TestViaSpillsIntoTheSpareCapacityOfIdleRegions(t *testing.T) {
	for name, nodes := range map[string][]string{"nodes": fixture.ThreeRegions(), "a cluster": {"ord", "iad-1", "iad-2", "ams"}} {
		t.Run(name, func(t *testing.T) {
			fixture.PlaySpill(t, nodes, func(t *testing.T, s *fixture.SpillFleet) {
				const length, measured = 12 * time.Second, 8 * time.Second
				start := time.Now()
				hot, idle := steadily(s.Stage, 3*fixture.GPUSlots, length), steadily(s.At("ams"), 1, length)
				countCrossed(t, <-hot)
				var delivered float64
				for region := range s.GPUs {
					for _, r := range s.Executed(region) {
						if at := r.At.Sub(start); at >= length-measured && at < length {
							delivered++
						}
					}
				}
				share, waited := delivered/(3*fixture.GPUSlots*measured.Seconds()), fixture.Slowest(t, <-idle)-fixture.GPUTime
				t.Logf("%.2f of the capacity, %v waited, %v hops", share, waited, s.Node.Gauge("aquifer_route_hops_total"))
				if share < 0.85 || waited > 100*time.Millisecond {
					t.Errorf("the fleet delivered %.2f of its capacity, and an idle region's own call waited %v", share, waited)
				}
			})
		})
	}
}

func TestViaKeepsASlotForTheFirstCallOfAnIdleRegion(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		for region := range s.GPUs {
			s.Answer(region, nodetest.Text(region).Late(10*time.Second))
		}
		hot := s.StartCalls(2 * fixture.GPUSlots)
		time.Sleep(4 * time.Second)
		if c := s.At("iad").StartVia().Want(t, 200, "iad"); c.Took != 10*time.Second {
			t.Errorf("the call took %v", c.Took)
		}
		if crossed := countCrossed(t, hot); crossed != fixture.GPUSlots-1 {
			t.Errorf("%d calls crossed", crossed)
		}
	})
}

func TestViaKeepsItsWorkIfAllRegionsAreOverloaded(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		var started []<-chan []*fixture.ViaCall
		for name := range s.Nodes {
			started = append(started, steadily(s.At(name), 2*fixture.GPUSlots, 5*time.Second))
		}
		calls := slices.Concat(<-started[0], <-started[1], <-started[2])
		if crossed := countCrossed(t, calls); crossed > len(calls)/50 {
			t.Errorf("%d of %d calls crossed", crossed, len(calls))
		}
	})
}

func TestViaHidesADeclinedSpillFromItsClient(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.Answer("ord", nodetest.Text("ord").Late(20*time.Second))
		s.Answer("iad", nodetest.Status(http.StatusTooManyRequests))
		s.Answer("ams", nodetest.Status(http.StatusTooManyRequests))
		if crossed := countCrossed(t, s.StartCalls(fixture.GPUSlots+2)); crossed != 0 || len(s.Executed("iad")) == 0 {
			t.Errorf("%d calls crossed, and iad got %d", crossed, len(s.Executed("iad")))
		}
	})
}

func TestViaDoesNotRepeatACallThatAnotherRegionMayHaveExecuted(t *testing.T) {
	for name, fail := range map[string]func(*fixture.SpillFleet){
		"its backend breaks": func(s *fixture.SpillFleet) { s.GPUs["iad"].Stop() },
		"its node dies":      func(s *fixture.SpillFleet) { s.Nodes["iad"].Kill(nodetest.ProcessDeath) },
		"it is cut off":      func(s *fixture.SpillFleet) { s.Net.Cut(s.Node.Machine, s.Nodes["iad"].Machine) },
	} {
		t.Run(name, func(t *testing.T) {
			fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
				s.GPUs["ord"].Stop()
				s.Answer("iad", nodetest.Text("iad").Late(5*time.Second))
				first := s.StartVia("Idempotency-Key", "k")
				time.Sleep(time.Second)
				fail(s)
				time.Sleep(3 * time.Second)
				if c := s.StartVia().WantFrom(t, "ams"); c.Took > fixture.GPUTime+200*time.Millisecond {
					t.Errorf("a later call took %v", c.Took)
				}
				if first.Want(t, http.StatusBadGateway, `"maybe_executed":true`); first.Took > 15*time.Second {
					t.Errorf("the error took %v", first.Took)
				}
				s.WantExecuted("ord 0, iad 1, ams 1")
				s.Net.Heal(s.Node.Machine, s.Nodes["iad"].Machine)
			})
		})
	}
}

func TestViaRelaysTheErrorOfAnotherRegionsBackend(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		s.GPUs["ord"].Stop()
		for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
			s.Answer("iad", nodetest.Status(status).Body("no").With("X-Aquifer-Hop-Declined", "true"))
			if c := s.StartVia().Want(t, status, "no"); c.ServedBy() != "iad" {
				t.Errorf("the %d is marked as from %q", status, c.ServedBy())
			}
		}
		s.WantExecuted("ord 0, iad 2, ams 0")
	})
}

func TestViaSendsNoHopToANodeThatReportsNoLoad(t *testing.T) {
	fixture.PlaySpill(t, fixture.ThreeRegions(), func(t *testing.T, s *fixture.SpillFleet) {
		older := s.Fleet.Target("older.test") // responds to a probe without its load
		s.Nodes["iad"].Stop()
		s.Net.Point("iad.test", older.Machine)
		s.GPUs["ord"].Stop()
		time.Sleep(5 * time.Second)
		s.StartVia().WantFrom(t, "ams")
		isCall := func(r nodetest.Request) bool {
			return !slices.Contains([]string{
				"/ready", "/internal/state", "/internal/cluster/usage", "/internal/cluster/census", "/internal/cluster/known-hosts", "/internal/regions/status",
				"/internal/transcripts/directory",
			}, r.Path)
		}
		if got := older.Requests(); len(got) == 0 || slices.ContainsFunc(got, isCall) {
			t.Errorf("the node got %+v", got)
		}
	})
}

func TestViaTakesHopsOnlyFromNodes(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		s.StartViaRequest(http.MethodPost, "/internal/via/api/chat", "question", "X-Aquifer-Peer", "iad").Want(t, http.StatusForbidden, "only other nodes")
		public := s.StartViaRequest(http.MethodGet, "/ready", "").Want(t, 200, "")
		if loads := public.Header.Get("X-Aquifer-Route-Loads"); loads != "" {
			t.Errorf("a client sees the loads %s", loads)
		}
	})
}

func TestViaCarriesALargeBodyToARouteWithOneURL(t *testing.T) {
	fixture.PlaySpill(t, []string{"ord", "iad"}, func(t *testing.T, s *fixture.SpillFleet) {
		body := fixture.Numbered(3 << 20)
		s.StartViaRequest(http.MethodPost, "/via/api/a%2Fb//c?x=%20", body, "Idempotency-Key", "k").WantFrom(t, "iad")
		s.StartViaRequest(http.MethodPost, "/via/api/a%2Fb//c?x=%20", body).WantFrom(t, "iad")
		for i, r := range s.Executed("iad") {
			key := []string{"k", ""}[i]
			if r.Path != "/v1/a%2Fb//c?x=%20" || !bytes.Equal(r.Body, []byte(body)) || r.Header.Get("Idempotency-Key") != key {
				t.Errorf("the backend got %s with %d bytes and %v", r.Path, len(r.Body), r.Header)
			}
		}
	}, func(c *node.Config) {
		c.Routes["api"] = map[string]node.Route{
			"ord": {Backends: []node.Backend{{Regions: []string{"all"}}}},
			"iad": {URL: "http://gpu-iad.test/v1"},
		}[c.Regions.Self]
	})
}
