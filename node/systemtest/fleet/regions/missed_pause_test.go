package regions_test

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// withRoute gives the nodes of ams one route named app, and those of the other regions another.
func withRoute(ams, others node.Route) func(*node.Config) {
	return func(c *node.Config) {
		c.Routes = map[string]node.Route{"app": others}
		if c.Regions.Self == "ams" {
			c.Routes["app"] = ams
		}
	}
}

func poolOf(backends ...node.Backend) node.Route { return node.Route{Backends: backends} }

// leaveCall leaves a call of the route app with a node.
func (w *world) leaveCall(n *nodetest.Node) {
	w.t.Helper()
	r, _ := http.NewRequestWithContext(w.t.Context(), http.MethodPost, n.URL()+"/via/app/call", http.NoBody)
	r.Header.Set("Prefer", "respond-async")
	resp, err := w.Transport("caller.test").RoundTrip(r)
	if err != nil || resp.StatusCode != http.StatusAccepted {
		w.t.Fatalf("the call at %s got %+v, %v", n.Name, resp, err)
	}
	resp.Body.Close()
}

func calls(s *nodetest.Server) int {
	return len(slices.DeleteFunc(s.Requests(), func(r nodetest.Request) bool { return r.Path != "/call" }))
}

func (w *world) setPausedInFleet(n *nodetest.Node, name string, paused bool) {
	w.t.Helper()
	if _, err := n.Client().SetPausedInFleet(w.t.Context(), name, "", paused); err != nil {
		w.t.Fatal(err)
	}
}

// whileAMSIsDown kills the nodes of ams, runs commands, and starts the nodes again.
func (w *world) whileAMSIsDown(commands func()) {
	for _, n := range w.ams {
		n.Kill(nodetest.ProcessDeath)
	}
	time.Sleep(10 * time.Second)
	commands()
	time.Sleep(time.Minute)
	for _, n := range w.ams {
		n.Start()
	}
}

func TestReturningRegionSendsNothingThatTheFleetHasPaused(t *testing.T) {
	gpu := poolOf(node.Backend{Name: "gpu", URL: "http://gpu.test"})
	for _, tt := range []struct {
		name  string
		inAMS node.Route
		size  int
	}{
		{"the same name", gpu, 1},
		{"another name", poolOf(node.Backend{Name: "borrowed", URL: "http://gpu.test:80/"}), 2},
		{"a route's URL", node.Route{URL: "http://gpu.test"}, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			run(t, tt.size, func(t *testing.T, w *world) {
				server := w.Target("gpu.test")
				ids := w.submitSome(w.ams[0], delayed)
				w.whileAMSIsDown(func() {
					w.setPausedInFleet(w.iad[0], "api.test", true)
					w.setPausedInFleet(w.iad[0], "gpu", true)
					w.iad[0].Kill(nodetest.ProcessDeath) // the other nodes pass its commands on
				})
				w.leaveCall(w.ams[0])
				time.Sleep(40 * time.Second)
				w.wantRuns(0)
				if n := calls(server); n > 0 {
					t.Errorf("the paused backend got %d calls", n)
				}
				w.iad[0].Start()
				time.Sleep(10 * time.Second)
				w.setPausedInFleet(w.ord[0], "api.test", false)
				w.setPausedInFleet(w.ord[0], "gpu", false)
				w.finish(ids...)
				w.Until(time.Minute, "the backend has the call", func() bool { return calls(server) == 1 })
			}, withRoute(tt.inAMS, gpu))
		})
	}
}

func TestReturningRegionFollowsTheFleetsResumeOfABackend(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		server := w.Target("gpu.test")
		w.setPausedInFleet(w.iad[0], "gpu", true)
		w.whileAMSIsDown(func() { w.setPausedInFleet(w.ord[0], "gpu", false) })
		w.leaveCall(w.ams[0])
		w.Until(time.Minute, "the backend has the call", func() bool { return calls(server) == 1 })
	}, withRoute(poolOf(node.Backend{Name: "borrowed", URL: "http://gpu.test"}), poolOf(node.Backend{Name: "gpu", URL: "http://gpu.test"})))
}

func TestMissedPauseSparesOtherAPIKeysLoopbackAddressesAndNamesakes(t *testing.T) {
	backends := func(own string) node.Route {
		return poolOf(
			node.Backend{Name: "first", URL: "http://provider.test"}, node.Backend{Name: "second", URL: "http://provider.test/v2"},
			node.Backend{Name: "local", URL: "http://127.0.0.1:8000"}, node.Backend{Name: "own", URL: own})
	}
	run(t, 1, func(t *testing.T, w *world) {
		w.whileAMSIsDown(func() {
			for _, name := range []string{"first", "local", "own"} {
				w.setPausedInFleet(w.iad[0], name, true)
			}
		})
		time.Sleep(5 * time.Second)
		list, err := w.ams[0].Client().ListTargets(t.Context())
		if err != nil || len(list.Backends) != 1 || list.Backends[0].Name != "first" {
			t.Errorf("ams has paused %+v, %v", list.Backends, err)
		}
	}, withRoute(backends("http://gpu-ams.test"), backends("http://gpu-iad.test")))
}

// The region that resumes has never seen the pause, so only the clocks order the two.
func TestLaterResumeWinsWhateverTheClocks(t *testing.T) {
	for name, offsets := range map[string][2]time.Duration{"fast pause": {5 * time.Minute, 0}, "slow resume": {0, -5 * time.Minute}} {
		t.Run(name, func(t *testing.T) {
			run(t, 1, func(t *testing.T, w *world) {
				server, ams := w.Target("gpu.test"), w.ams[0]
				for i, n := range []*nodetest.Node{ams, w.iad[0]} {
					n.Stop()
					n.ClockOffset = offsets[i]
					n.Start()
				}
				time.Sleep(time.Minute)
				for _, n := range slices.Concat(w.iad, w.ord) {
					w.Net.Cut(n.Machine, ams.Machine)
				}
				w.setPausedInFleet(ams, "api.test", true)
				w.setPausedInFleet(ams, "gpu", true)
				w.limit(ams, client.ScopeFleet, 1, "region iad", "region ord")
				time.Sleep(10 * time.Second)
				w.setPausedInFleet(w.iad[0], "api.test", false)
				w.setPausedInFleet(w.iad[0], "gpu", false)
				w.limit(w.iad[0], client.ScopeFleet, 0, "region ams")
				for _, n := range slices.Concat(w.iad, w.ord) {
					w.Net.Heal(n.Machine, ams.Machine)
				}
				time.Sleep(time.Minute)
				w.wantRates("- - -")
				w.leaveCall(ams)
				w.finish(w.submit(ams, "job"))
				if calls(server) != 1 {
					t.Error("the backend is still paused")
				}
			}, withRoute(poolOf(node.Backend{Name: "gpu", URL: "http://gpu.test"}), poolOf(node.Backend{Name: "gpu", URL: "http://gpu.test"})))
		})
	}
}
