package fleet_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRedirectTriggers(t *testing.T) {
	overloaded := nodetest.Status(503)
	for name, c := range map[string]struct {
		method   string
		local    nodetest.Reply
		servedBy string
	}{
		"503":                     {"POST", overloaded, "ams"},
		"a declared reroute code": {"POST", nodetest.Status(529).With("X-Aqueduct-Reroute-Codes", "529"), "ams"},
		"a GET that times out":    {"GET", nodetest.Hang(), "ams"},
		"a GET that is reset":     {"GET", nodetest.Reset(), "ams"},
		"a POST that is reset":    {"POST", nodetest.Reset(), ""},
		"a slow POST":             {"POST", nodetest.Text("late").Late(5 * time.Second), ""},
		"429":                     {"POST", nodetest.Status(429), ""},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
				g.Respond(c.local, "ord")
				time.AfterFunc(4*time.Second, func() { g.Respond(nodetest.Text("ord"), "ord") })
				got := g.Send("POST", "ord", "/proxy", g.Job(c.method, fixture.KeyForAMS, map[string]any{"max_retries": 10}))
				if c.servedBy == "" {
					g.Want(got, 200, "", "event: completed")
					return
				}
				g.Want(got, 200, "ams", "ams")
				time.Sleep(time.Minute)
				g.WantAttempts("ord", "ams")
				if hooks := g.Hooks.Deliveries(); len(hooks) != 0 {
					t.Errorf("a relayed result caused webhooks: %+v", hooks)
				}
			})
		})
	}
}

func TestOpenBreakerRedirectsWithoutALocalAttempt(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 200, "ams", "ams")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForIAD), 200, "iad", "iad")
		g.Respond(nodetest.Text("ord"), "ord")
		time.Sleep(6 * time.Second)
		g.Want(g.Proxy("ord", "POST", "after the cooldown"), 200, "", "ord")
		g.WantAttempts("ord", "ams", "iad", "ord")
	})
}

func TestTargetErrorInAnotherRegionIsAResult(t *testing.T) {
	for _, status := range []int{400, 401, 404, 500, 502, 504} {
		fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Status(503), "ord")
			g.Respond(nodetest.Status(status).Body("from the target"), "ams")
			g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), status, "ams", "from the target")
			g.WantAttempts("ord", "ams")
		})
	}
}

func TestHopCarriesTheWholeJob(t *testing.T) {
	shared := func(c *node.Config) { c.SharedIdempotencyEnabled = true }
	fixture.InRegions(t, fixture.ThreeRegions(), shared, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		deadline := time.Now().Add(time.Hour).UnixMilli()
		got := g.Send("POST", "ord", "/proxy", g.Job("PUT", "", map[string]any{
			"idempotent_key": nil, "idempotency_scope": "shared", "execute_before": deadline, "timeout_ms": 1234,
			"body_base64": "/wD+", "headers": map[string]string{"X-Trace": "7"},
		}), "Idempotency-Key", fixture.KeyForAMS, "X-Aqueduct-Max-Retries", "9", "X-Aqueduct-Durability", "sync")
		g.Want(got, 200, "ams", "ams")
		sent := g.Target.Requests()[1]
		j, err := g.Nodes["ams"].Client().Get(t.Context(), sent.Header.Get("X-Aqueduct-Job-Id"))
		if err != nil || j.MaxRetries != 9 || j.ExecuteBefore != deadline || *j.TimeoutMS != 1234 || got.Header.Get("X-Aqueduct-Durability") != "sync" {
			t.Errorf("ams has %+v, %v; response header %v", j, err, got.Header)
		}
		if sent.Method != "PUT" || string(sent.Body) != "\xff\x00\xfe" || sent.Header.Get("X-Trace") != "7" {
			t.Errorf("the target got %+v", sent)
		}
		other := g.Job("PUT", fixture.KeyForAMS, map[string]any{"user_id": "bob", "idempotency_scope": "shared"})
		g.Want(g.Send("POST", "ams", "/proxy", other), 200, "", `"duplicate":true`)
	})
}

func TestLargestBodyAndEventStreamPassThroughAHop(t *testing.T) {
	const limit = 5 << 20
	fixture.InRegions(t, []string{"ord-1", "ord-2", "ams-1", "ams-2"}, func(c *node.Config) { c.MaxBodyBytes = limit }, func(t *testing.T, g *fixture.Regional) {
		const events = "data: one\n\ndata: two\n\n"
		g.Respond(nodetest.Status(503), "ord")
		g.Respond(nodetest.Status(200).With("Content-Type", "text/event-stream").Body(events), "ams")
		padding := limit - len(g.Job("POST", "big", map[string]any{"body": ""}))
		got := g.Send("POST", "ord-1", "/proxy", g.Job("POST", "big", map[string]any{"body": strings.Repeat("x", padding)}))
		if g.Want(got, 200, "ams", events); got.Body != events {
			t.Errorf("the target's own stream was changed to %q", got.Body)
		}
		if requests := g.Target.Requests(); len(requests) != 2 || len(requests[1].Body) != padding {
			t.Errorf("the target got %d requests; want two with %d bytes", len(requests), padding)
		}
	})
}

func TestQueuedInAnotherRegionAndFoundFromTheFirst(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "iad", "ams-1", "ams-2"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord", "iad", "ams")
		time.AfterFunc(500*time.Millisecond, func() { g.Respond(nodetest.Text("at last"), "ams") })
		got := g.Proxy("ord-1", "POST", fixture.KeyForAMS)
		g.Want(got, 200, "ams", "at last")
		const rerouted = "event: rerouted\ndata: {\"region\":\"ams\"}\n\n"
		if !strings.HasPrefix(got.Body, rerouted) || !strings.Contains(got.Body, "event: proxy_fallback") {
			t.Fatalf("stream %q", got.Body)
		}
		id := strings.Split(got.Body, `"job_id":"`)[1][:32]
		for _, name := range []string{"ord-1", "ord-2"} {
			g.Want(g.Send("GET", name, "/jobs/"+id, ""), 200, "ams", `"status":"completed"`)
			g.Want(g.Send("GET", name, "/jobs/"+id+"/stream", ""), 200, "ams", rerouted)
			g.Want(g.Send("GET", name, "/jobs/"+strings.Repeat("0", 32), ""), 404, "", "job not found")
		}
		g.Cut("ord-1", "ams-1")
		g.Cut("ord-1", "ams-2")
		g.Want(g.Send("GET", "ord-1", "/jobs/"+id, ""), 502, "", `"region":"ams"`)
	})
}

func TestForwardWaitsForALongTour(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "nrt", "syd", "iad"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Hang(), "ord", "iad", "nrt")
		g.Respond(nodetest.Text("syd").Late(2*time.Second), "syd")
		for i, name := range []string{"ord-1", "ord-2"} { // One of them is not the owner.
			start := time.Now()
			body := g.Job("GET", fmt.Sprint("order-", i), map[string]any{"url": g.Target.URL("/"), "user_id": "ada"})
			g.Want(g.Send("POST", name, "/proxy", body), 200, "syd", "syd")
			if took := time.Since(start); took < 11*time.Second {
				t.Errorf("tour %d took %v, which is within the usual timeout of a forward", i, took)
			}
			time.Sleep(20 * time.Second) // The breakers close.
		}
	})
}

func TestSaturatedRegionsDoNotRedirectInACircle(t *testing.T) {
	tiny := func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 }
	fixture.InRegions(t, []string{"ord", "ams"}, tiny, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503).With("Retry-After", "60"), "ord", "ams")
		var fill sync.WaitGroup
		for _, name := range []string{"ord", "ams"} { // A hop that commits fills the queue and opens the breaker.
			fill.Go(func() { g.Send("POST", name, "/proxy", g.Job("POST", "fill", map[string]any{"user_id": name})) })
			time.Sleep(time.Second)
		}
		for _, name := range []string{"ord", "ams"} {
			for i := 0; g.Send("POST", name, "/jobs", g.Job("POST", fmt.Sprint("fill", i), nil)).Status == 201; i++ {
			}
		}
		before := len(g.Target.Requests())
		var both sync.WaitGroup
		for _, name := range []string{"ord", "ams"} {
			both.Go(func() {
				got := g.Proxy(name, "POST", "key of "+name)
				if g.Want(got, 429, "", `"limit_reason":"redirect_exhausted"`); got.Header.Get("Retry-After") != "900" {
					t.Errorf("Retry-After is %q", got.Header.Get("Retry-After"))
				}
			})
		}
		both.Wait()
		hops := g.Nodes["ord"].Gauge("aquifer_redirect_hops_total")
		g.Want(g.Proxy("ord", "POST", "behind the gate"), 429, "", "a recent request")
		if more := g.Nodes["ord"].Gauge("aquifer_redirect_hops_total") - hops; more != 0 || len(g.Target.Requests()) != before {
			t.Errorf("%v hops behind a closed gate, %d attempts", more, len(g.Target.Requests())-before)
		}
		g.Respond(nodetest.Status(200), "ord", "ams")
		fill.Wait()
	})
}

func TestRejectionOfOneRequestDoesNotCloseTheGate(t *testing.T) {
	gatesAreOpen := func(g *fixture.Regional) {
		g.T.Helper()
		for name, n := range g.Nodes {
			if view, err := n.Client().Regions(g.T.Context()); err != nil || len(view.ClosedGates) != 0 {
				g.T.Errorf("%s has the closed gates %v, %v", name, view.ClosedGates, err)
			}
		}
	}
	t.Run("one key in two regions", func(t *testing.T) {
		fixture.InRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Status(503).Late(time.Second), "ord", "ams")
			var both sync.WaitGroup
			for name := range g.Nodes {
				both.Go(func() {
					if got := g.Proxy(name, "POST", "same key"); got.Status != 200 && len(got.Header.Get("Retry-After")) != 1 {
						t.Errorf("got %d with Retry-After %q", got.Status, got.Header.Get("Retry-After"))
					}
				})
			}
			both.Wait()
			gatesAreOpen(g)
		})
	})
	t.Run("too large for the other region", func(t *testing.T) {
		small := func(c *node.Config) {
			if c.Regions.Self == "ams" {
				c.MaxBodyBytes = 1000
			}
		}
		fixture.InRegions(t, []string{"ord", "ams"}, small, func(t *testing.T, g *fixture.Regional) {
			g.Respond(nodetest.Status(503), "ord")
			g.Want(g.Send("POST", "ord", "/proxy", g.Job("POST", "large", map[string]any{"body": strings.Repeat("x", 10_000)})), 429, "", "too large")
			gatesAreOpen(g)
		})
	})
}

func TestGateClosesForOneTargetAndOpensWhenARegionReturns(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Nodes["ams"].Kill(nodetest.ProcessDeath)
		time.Sleep(time.Millisecond)
		g.Want(g.Proxy("ord", "POST", "a"), 429, "", "could not be reached")
		view, err := g.Nodes["ord"].Client().Regions(t.Context())
		if err != nil || len(view.ClosedGates) != 1 || view.ClosedGates[0].Target != "http://api.test" || view.Regions[0].State != "down" {
			t.Errorf("view %+v, %v", view, err)
		}
		g.Nodes["ams"].Start()
		time.Sleep(3 * time.Second)
		g.Want(g.Proxy("ord", "POST", "a"), 200, "ams", "ams")
	})
}

func TestHopFieldsOfAClientAreIgnored(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		for _, name := range []string{"ord-1", "ord-2"} {
			body := g.Job("POST", name, map[string]any{"origin_machine_id": "me", "direct_only": true, "visited_regions": []string{"ams"}})
			g.Want(g.Send("POST", name, "/proxy", body), 200, "ams", "ams")
		}
	})
}

func TestHopFromANodeWithASlowClockIsAcceptedAndNotRedirectedAgain(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), nil, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ams")
		seal, err := cluster.NewSeal("ord", fixture.RegionsSecret)
		if err != nil {
			t.Fatal(err)
		}
		body := g.Job("POST", "k", map[string]any{"origin_machine_id": "ord"})
		signed := httptest.NewRequest("POST", "/proxy", nil)
		seal.Sign(signed, "", []byte(body))
		var header []string
		for name := range signed.Header {
			header = append(header, name, signed.Header.Get(name))
		}
		time.Sleep(5 * time.Second)
		time.AfterFunc(500*time.Millisecond, func() { g.Respond(nodetest.Text("ams"), "ams") })
		g.Want(g.Send("POST", "ams", "/proxy", body, header...), 200, "", "event: completed")
		if hops := g.Nodes["ams"].Gauge("aquifer_redirect_hops_total"); hops != 0 {
			t.Errorf("ams made %v hops", hops)
		}
	})
}

func TestRegionWithAnotherSecretIsDown(t *testing.T) {
	ownSecret := func(c *node.Config) { c.Cluster.PeerSecret = []string{"the secret of region " + c.Regions.Self} }
	fixture.InRegions(t, []string{"ord", "ams"}, ownSecret, func(t *testing.T, g *fixture.Regional) {
		health, err := g.Nodes["ord"].Client().Health(t.Context())
		if err != nil || health.Regions.Regions[0].State != "down" || !strings.Contains(health.Regions.Regions[0].Error, "different secrets") {
			t.Errorf("health %+v, %v", health.Regions, err)
		}
	})
}

func TestClientProxy(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "ams"}, func(c *node.Config) { c.StreamMaxSeconds = 1 }, func(t *testing.T, g *fixture.Regional) {
		proxy := func(key string) *client.Proxied {
			got, err := g.Nodes["ord"].Client().Proxy(t.Context(), client.Submission{
				UserID: "ada", IdempotentKey: key, Method: "POST", URL: g.Target.URL("/"), WebhookURL: g.Hooks.URL("/"),
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { got.Close() })
			return got
		}
		g.Respond(nodetest.Status(500).Body("oops"), "ord")
		if got := proxy("a"); got.Response == nil || got.Response.StatusCode != 500 || got.Region != "" {
			t.Errorf("direct: %+v", got)
		}
		if got := proxy("a"); got.Duplicate == nil || got.Duplicate.Result.Body != "oops" {
			t.Errorf("duplicate: %+v", got)
		}
		g.Respond(nodetest.Status(503).With("Retry-After", "5"), "ord", "ams")
		got := proxy("b")
		time.AfterFunc(time.Second, func() { g.Respond(nodetest.Text("done"), "ams") })
		var names []string
		for e, err := range got.Events { // The stream ends each second and is resumed through ord.
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, e.Name)
		}
		if got.Region != "ams" || names[0] != "rerouted" || names[len(names)-1] != "completed" {
			t.Errorf("events from %q: %v", got.Region, names)
		}
		if _, err := g.Nodes["ord"].Client().Proxy(t.Context(), client.Submission{}); err == nil || !strings.Contains(err.Error(), "status 400") {
			t.Errorf("empty submission: %v", err)
		}
	})
}
