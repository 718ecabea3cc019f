package fleet_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestPOSTStaysWithARegionThatWentSilent(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.OnAttempt("ams", func() { g.Cut("ord", "ams") })
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 504, "", `"region":"ams"`)

		g.Respond(nodetest.Text("ord"), "ord")
		g.Nodes["ord"].Kill(nodetest.ProcessDeath)
		g.Nodes["ord"].Start()
		time.Sleep(time.Minute)
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 504, "", `"region":"ams"`)
		g.Heal("ord", "ams")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", `"body":"ams"`)
		g.Want(g.Send("POST", "ord", "/jobs", g.Job("POST", fixture.KeyForAMS, nil)), 200, "ams", `"duplicate":true`)
		g.WantAttempts("ord", "ams")
	})
}

func TestGETLeavesARegionThatWentSilent(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.OnAttempt("ams", func() { g.Cut("ord", "ams") })
		g.Want(g.Proxy("ord", "GET", fixture.KeyForAMS), 200, "iad", "iad")

		g.Nodes["iad"].Kill(nodetest.ProcessDeath)
		g.Respond(nodetest.Text("ord"), "ord")
		time.Sleep(time.Minute)
		g.Want(g.Proxy("ord", "GET", fixture.KeyForAMS), 200, "", "ord")
		g.Heal("ord", "ams")
	})
}

func TestPOSTIsNotWrittenToARegionThatWasCutOffEarlier(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Cut("ord", "ams")
		time.Sleep(2 * time.Second)
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "iad", "iad")
		g.Heal("ord", "ams")
		time.Sleep(time.Minute)
		g.WantAttempts("ord", "iad")
	})
}

func TestPOSTThatAnotherRegionMayHaveExecutedStaysThere(t *testing.T) {
	for name, reply := range map[string]nodetest.Reply{"reset": nodetest.Reset(), "slow": nodetest.Text("late").Late(5 * time.Second)} {
		t.Run(name, func(t *testing.T) {
			fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
				g.Respond(nodetest.Status(503), "ord")
				g.Respond(reply, "ams")
				time.AfterFunc(500*time.Millisecond, func() { g.Respond(nodetest.Text("late"), "ams") })
				g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "late")
				for _, r := range g.Target.Requests() {
					if r.Header.Get("X-Aqueduct-Node-Id") == "iad" {
						t.Error("iad made an attempt")
					}
				}
			})
		})
	}
}

// The origin dies at each of its writes to the disk or the network in turn, and the client repeats its request.
func TestOriginKilledAtAnyPointExecutesOnce(t *testing.T) {
	for step, killed := int64(1), true; killed; step++ {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			ord := g.Nodes["ord"]
			g.Respond(nodetest.Status(503), "ord")
			var steps atomic.Int64
			tick := func() {
				if steps.Add(1) == step {
					ord.Kill(nodetest.ProcessDeath)
				}
			}
			ord.Disk.Tap(tick)
			g.Fleet.Net.Tap(func(tr nodetest.Traffic) {
				if tr.From == "ord.test" {
					tick()
				}
			})
			g.Proxy("ord", "POST", fixture.KeyForAMS)
			ord.Disk.Tap(nil)
			g.Fleet.Net.Tap(nil)
			if killed = !ord.Running(); !killed {
				if step < 6 {
					t.Errorf("a redirect has only %d steps", step)
				}
				return
			}
			time.Sleep(time.Second)
			rejected := 0
			for _, r := range g.Target.Requests() {
				if r.Header.Get("X-Aqueduct-Node-Id") == "ord" {
					rejected++
				}
			}
			g.Respond(nodetest.Text("ord"), "ord")
			ord.Start()
			got := g.Proxy("ord", "POST", fixture.KeyForAMS)
			time.Sleep(time.Minute)
			if executed := len(g.Target.Requests()) - rejected; got.Status != 200 || executed != 1 {
				t.Errorf("killed at step %d: %d executions, then %d %q", step, executed, got.Status, got.Body)
			}
			for _, d := range g.Hooks.Deliveries() {
				if d.Message.Status != "completed" {
					t.Errorf("killed at step %d: webhook %+v", step, d.Message)
				}
			}
		})
	}
}

func TestClientThatHangsUpGetsItsResultByWebhook(t *testing.T) {
	for name, after := range map[string]time.Duration{"during the local attempt": 500 * time.Millisecond, "during the hop": 1500 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
				g.Respond(nodetest.Status(503).Late(time.Second), "ord")
				g.Respond(nodetest.Text("ams").Late(time.Second), "ams")
				ctx, cancel := context.WithTimeout(t.Context(), after)
				defer cancel()
				req, _ := http.NewRequestWithContext(ctx, "POST", g.Nodes["ord"].URL()+"/proxy", strings.NewReader(g.Job("POST", fixture.KeyForAMS, nil)))
				if _, err := g.Caller.RoundTrip(req); err == nil {
					t.Fatal("the client did not hang up")
				}
				time.Sleep(time.Minute)
				g.WantAttempts("ord", "ams")
				if hooks := g.Hooks.Deliveries(); len(hooks) != 1 || hooks[0].Message.Body != "ams" {
					t.Errorf("webhooks %+v", hooks)
				}
			})
		})
	}
}

func TestManyClientsWithOneKeyCauseOneRedirectedExecution(t *testing.T) {
	names := []string{"ord-1", "ord-2", "iad", "ams-1", "ams-2"}
	fixture.InRegions(t, names, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503).Late(100*time.Millisecond), "ord", "iad")
		g.Respond(nodetest.Text("ams").Late(time.Second), "ams")
		var clients sync.WaitGroup
		for i := range 200 {
			clients.Go(func() {
				path := []string{"/proxy", "/proxy", "/proxy", "/jobs"}[i%4]
				if path == "/jobs" {
					time.Sleep(50 * time.Millisecond) // during the local attempt
				}
				g.Want(g.Send("POST", names[i%3], path, g.Job("POST", fixture.KeyForAMS, nil)), 200, "ams", "")
			})
		}
		clients.Wait()
		if requests := g.Target.Requests(); len(requests) != 3 { // two rejected, one executed
			t.Errorf("the target saw %d requests", len(requests))
		}
	})
}

func TestRepeatFollowsARedirectedKeyAfterItsMinimumRetention(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "ams")
		g.Respond(nodetest.Text("ord"), "ord")
		time.Sleep(31 * time.Minute)
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "")
		g.WantAttempts("ord", "ams")
	})
}

func TestRequestThatFollowsAPinRenewsIt(t *testing.T) {
	shortKeys := func(c *node.Config) { c.CompletedTTLSeconds = 60 }
	fixture.InRegions(t, fixture.ThreeRegions(), shortKeys, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "ams")
		g.Respond(nodetest.Text("ord"), "ord")
		for range 2 {
			time.Sleep(40 * time.Second)
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "")
		}
	})
}
