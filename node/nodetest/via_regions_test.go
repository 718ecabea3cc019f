package nodetest_test

import (
	"bytes"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestViaFailsOverToTheNearestRegionThatIsUp(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		if c := s.startVia().want(t, 200, "ord"); c.servedBy() != "" {
			t.Errorf("a local response is marked as from %q", c.servedBy())
		}
		s.gpus["ord"].Stop()
		if c := s.startVia().wantFrom(t, "iad"); c.took > gpuTime+100*time.Millisecond || c.header.Get("X-Aqueduct-Backend") != "region:iad" {
			t.Errorf("the call took %v at %q", c.took, c.header.Get("X-Aqueduct-Backend"))
		}
		s.gpus["iad"].Stop() // iad declines the next call, and does not pass it on
		s.startVia().wantFrom(t, "ams")
		if hops := s.nodes["iad"].Gauge("aquifer_route_hops_total"); hops != 0 {
			t.Errorf("iad has sent %v hops", hops)
		}
		s.gpus["ams"].Stop()
		if c := s.startVia().want(t, http.StatusBadGateway, "connect_refused"); c.took > 15*time.Second {
			t.Errorf("without any backend, the error took %v", c.took)
		}
		s.gpus["ord"].Start()
		time.Sleep(time.Second)
		s.startVia().want(t, 200, "ord")
		s.wantExecuted("ord 2, iad 1, ams 1")
	})
}

func TestViaFailsOverToAFartherRegionWithAShorterWait(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		own := s.at("iad").startCalls(2 * gpuSlots)
		time.Sleep(600 * time.Millisecond)
		s.startVia().wantFrom(t, "ams")
		countCrossed(t, own)
	})
}

func TestViaLeavesARegionOnlyForTheListedOnes(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		s.gpus["iad"].Stop()
		s.startVia().wantFrom(t, "ams")
		s.at("iad").startVia().want(t, http.StatusBadGateway, "connect_refused")
		s.wantExecuted("ord 0, iad 0, ams 1")
	}, func(c *node.Config) {
		spillTo(map[string][]string{"ord": {"ord", "ams"}}[c.Regions.Self]...)(c)
	})
}

func TestViaSpillsIntoTheSpareCapacityOfIdleRegions(t *testing.T) {
	for name, nodes := range map[string][]string{"nodes": threeRegions(), "a cluster": {"ord", "iad-1", "iad-2", "ams"}} {
		t.Run(name, func(t *testing.T) {
			playSpill(t, nodes, func(t *testing.T, s *spillFleet) {
				const length, measured = 12 * time.Second, 8 * time.Second
				start := time.Now()
				hot, idle := s.steadily(3*gpuSlots, length), s.at("ams").steadily(1, length)
				countCrossed(t, <-hot)
				var delivered float64
				for region := range s.gpus {
					for _, r := range s.executed(region) {
						if at := r.At.Sub(start); at >= length-measured && at < length {
							delivered++
						}
					}
				}
				share, waited := delivered/(3*gpuSlots*measured.Seconds()), slowest(t, <-idle)-gpuTime
				t.Logf("%.2f of the capacity, %v waited, %v hops", share, waited, s.node.Gauge("aquifer_route_hops_total"))
				if share < 0.85 || waited > 100*time.Millisecond {
					t.Errorf("the fleet delivered %.2f of its capacity, and an idle region's own call waited %v", share, waited)
				}
			})
		})
	}
}

func TestViaKeepsASlotForTheFirstCallOfAnIdleRegion(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		for region := range s.gpus {
			s.answer(region, nodetest.Text(region).Late(10*time.Second))
		}
		hot := s.startCalls(2 * gpuSlots)
		time.Sleep(4 * time.Second)
		if c := s.at("iad").startVia().want(t, 200, "iad"); c.took != 10*time.Second {
			t.Errorf("the call took %v", c.took)
		}
		if crossed := countCrossed(t, hot); crossed != gpuSlots-1 {
			t.Errorf("%d calls crossed", crossed)
		}
	})
}

func TestViaKeepsItsWorkIfAllRegionsAreOverloaded(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		var started []<-chan []*viaCall
		for name := range s.nodes {
			started = append(started, s.at(name).steadily(2*gpuSlots, 5*time.Second))
		}
		calls := slices.Concat(<-started[0], <-started[1], <-started[2])
		if crossed := countCrossed(t, calls); crossed > len(calls)/50 {
			t.Errorf("%d of %d calls crossed", crossed, len(calls))
		}
	})
}

func TestViaHidesADeclinedSpillFromItsClient(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.answer("ord", nodetest.Text("ord").Late(20*time.Second))
		s.answer("iad", nodetest.Status(http.StatusTooManyRequests))
		s.answer("ams", nodetest.Status(http.StatusTooManyRequests))
		if crossed := countCrossed(t, s.startCalls(gpuSlots+2)); crossed != 0 || len(s.executed("iad")) == 0 {
			t.Errorf("%d calls crossed, and iad got %d", crossed, len(s.executed("iad")))
		}
	})
}

func TestViaDoesNotRepeatACallThatAnotherRegionMayHaveExecuted(t *testing.T) {
	for name, fail := range map[string]func(*spillFleet){
		"its backend breaks": func(s *spillFleet) { s.gpus["iad"].Stop() },
		"its node dies":      func(s *spillFleet) { s.nodes["iad"].Kill(nodetest.ProcessDeath) },
		"it is cut off":      func(s *spillFleet) { s.Net.Cut(s.node.Machine, s.nodes["iad"].Machine) },
	} {
		t.Run(name, func(t *testing.T) {
			playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
				s.gpus["ord"].Stop()
				s.answer("iad", nodetest.Text("iad").Late(5*time.Second))
				first := s.startVia("Idempotency-Key", "k")
				time.Sleep(time.Second)
				fail(s)
				time.Sleep(3 * time.Second)
				if c := s.startVia().wantFrom(t, "ams"); c.took > gpuTime+200*time.Millisecond {
					t.Errorf("a later call took %v", c.took)
				}
				if first.want(t, http.StatusBadGateway, `"maybe_executed":true`); first.took > 15*time.Second {
					t.Errorf("the error took %v", first.took)
				}
				s.wantExecuted("ord 0, iad 1, ams 1")
				s.Net.Heal(s.node.Machine, s.nodes["iad"].Machine)
			})
		})
	}
}

func TestViaRelaysTheErrorOfAnotherRegionsBackend(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		s.gpus["ord"].Stop()
		for _, status := range []int{http.StatusBadRequest, http.StatusInternalServerError} {
			s.answer("iad", nodetest.Status(status).Body("no").With("X-Aquifer-Hop-Declined", "true"))
			if c := s.startVia().want(t, status, "no"); c.servedBy() != "iad" {
				t.Errorf("the %d is marked as from %q", status, c.servedBy())
			}
		}
		s.wantExecuted("ord 0, iad 2, ams 0")
	})
}

func TestViaSendsNoHopToANodeThatReportsNoLoad(t *testing.T) {
	playSpill(t, threeRegions(), func(t *testing.T, s *spillFleet) {
		older := s.Target("older.test") // responds to a probe as an earlier release does
		s.nodes["iad"].Stop()
		s.Net.Point("iad.test", older.Machine)
		s.gpus["ord"].Stop()
		time.Sleep(5 * time.Second)
		s.startVia().wantFrom(t, "ams")
		isCall := func(r nodetest.Request) bool {
			return !slices.Contains([]string{"/ready", "/internal/cluster/usage", "/internal/cluster/census", "/internal/regions/status"}, r.Path)
		}
		if got := older.Requests(); len(got) == 0 || slices.ContainsFunc(got, isCall) {
			t.Errorf("the older node got %+v", got)
		}
	})
}

func TestViaTakesHopsOnlyFromNodes(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		s.startViaRequest(http.MethodPost, "/internal/via/api/chat", "question", "X-Aquifer-Peer", "iad").want(t, http.StatusForbidden, "only other nodes")
		public := s.startViaRequest(http.MethodGet, "/ready", "").want(t, 200, "")
		if loads := public.header.Get("X-Aquifer-Route-Loads"); loads != "" {
			t.Errorf("a client sees the loads %s", loads)
		}
	})
}

func TestViaCarriesALargeBodyToARouteWithOneURL(t *testing.T) {
	playSpill(t, []string{"ord", "iad"}, func(t *testing.T, s *spillFleet) {
		body := numbered(3 << 20)
		s.startViaRequest(http.MethodPost, "/via/api/a%2Fb//c?x=%20", body, "Idempotency-Key", "k").wantFrom(t, "iad")
		s.startViaRequest(http.MethodPost, "/via/api/a%2Fb//c?x=%20", body).wantFrom(t, "iad")
		for i, r := range s.executed("iad") {
			key := []string{"k", ""}[i]
			if r.Path != "/v1/a%2Fb//c?x=%20" || !bytes.Equal(r.Body, []byte(body)) || r.Header.Get("Idempotency-Key") != key {
				t.Errorf("the backend got %s with %d bytes and %v", r.Path, len(r.Body), r.Header)
			}
		}
	}, func(c *node.Config) {
		c.Routes["api"] = map[string]node.Route{
			"ord": {Backends: &[]node.Backend{{Regions: []string{"all"}}}},
			"iad": {URL: "http://gpu-iad.test/v1"},
		}[c.Regions.Self]
	})
}
