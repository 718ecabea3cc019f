package nodetest_test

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
			inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
				g.respond(c.local, "ord")
				time.AfterFunc(4*time.Second, func() { g.respond(nodetest.Text("ord"), "ord") })
				got := g.send("POST", "ord", "/proxy", g.job(c.method, keyForAMS, map[string]any{"max_retries": 10}))
				if c.servedBy == "" {
					g.want(got, 200, "", "event: completed")
					return
				}
				g.want(got, 200, "ams", "ams")
				time.Sleep(time.Minute)
				g.wantAttempts("ord", "ams")
				if hooks := g.hooks.Deliveries(); len(hooks) != 0 {
					t.Errorf("a relayed result caused webhooks: %+v", hooks)
				}
			})
		})
	}
}

func TestOpenBreakerRedirectsWithoutALocalAttempt(t *testing.T) {
	inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord")
		g.want(g.proxy("ord", "POST", keyForAMS), 200, "ams", "ams")
		g.want(g.proxy("ord", "POST", keyForIAD), 200, "iad", "iad")
		g.respond(nodetest.Text("ord"), "ord")
		time.Sleep(6 * time.Second)
		g.want(g.proxy("ord", "POST", "after the cooldown"), 200, "", "ord")
		g.wantAttempts("ord", "ams", "iad", "ord")
	})
}

func TestTargetErrorInAnotherRegionIsAResult(t *testing.T) {
	for _, status := range []int{400, 401, 404, 500, 502, 504} {
		inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
			g.respond(nodetest.Status(503), "ord")
			g.respond(nodetest.Status(status).Body("from the target"), "ams")
			g.want(g.proxy("ord", "POST", keyForAMS), status, "ams", "from the target")
			g.wantAttempts("ord", "ams")
		})
	}
}

func TestHopCarriesTheWholeJob(t *testing.T) {
	shared := func(c *node.Config) { c.SharedIdempotencyEnabled = true }
	inRegions(t, threeRegions(), shared, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord")
		deadline := time.Now().Add(time.Hour).UnixMilli()
		got := g.send("POST", "ord", "/proxy", g.job("PUT", "", map[string]any{
			"idempotent_key": nil, "idempotency_scope": "shared", "execute_before": deadline, "timeout_ms": 1234,
			"body_base64": "/wD+", "headers": map[string]string{"X-Trace": "7"},
		}), "Idempotency-Key", keyForAMS, "X-Aqueduct-Max-Retries", "9", "X-Aqueduct-Durability", "sync")
		g.want(got, 200, "ams", "ams")
		sent := g.target.Requests()[1]
		j, err := g.nodes["ams"].Client().Get(t.Context(), sent.Header.Get("X-Aqueduct-Job-Id"))
		if err != nil || j.MaxRetries != 9 || j.ExecuteBefore != deadline || *j.TimeoutMS != 1234 || got.header.Get("X-Aqueduct-Durability") != "sync" {
			t.Errorf("ams has %+v, %v; response header %v", j, err, got.header)
		}
		if sent.Method != "PUT" || string(sent.Body) != "\xff\x00\xfe" || sent.Header.Get("X-Trace") != "7" {
			t.Errorf("the target got %+v", sent)
		}
		other := g.job("PUT", keyForAMS, map[string]any{"user_id": "bob", "idempotency_scope": "shared"})
		g.want(g.send("POST", "ams", "/proxy", other), 200, "", `"duplicate":true`)
	})
}

func TestLargestBodyAndEventStreamPassThroughAHop(t *testing.T) {
	const limit = 5 << 20
	inRegions(t, []string{"ord-1", "ord-2", "ams-1", "ams-2"}, func(c *node.Config) { c.MaxBodyBytes = limit }, func(t *testing.T, g *regional) {
		const events = "data: one\n\ndata: two\n\n"
		g.respond(nodetest.Status(503), "ord")
		g.respond(nodetest.Status(200).With("Content-Type", "text/event-stream").Body(events), "ams")
		padding := limit - len(g.job("POST", "big", map[string]any{"body": ""}))
		got := g.send("POST", "ord-1", "/proxy", g.job("POST", "big", map[string]any{"body": strings.Repeat("x", padding)}))
		if g.want(got, 200, "ams", events); got.body != events {
			t.Errorf("the target's own stream was changed to %q", got.body)
		}
		if requests := g.target.Requests(); len(requests) != 2 || len(requests[1].Body) != padding {
			t.Errorf("the target got %d requests; want two with %d bytes", len(requests), padding)
		}
	})
}

func TestQueuedInAnotherRegionAndFoundFromTheFirst(t *testing.T) {
	inRegions(t, []string{"ord-1", "ord-2", "iad", "ams-1", "ams-2"}, nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord", "iad", "ams")
		time.AfterFunc(500*time.Millisecond, func() { g.respond(nodetest.Text("at last"), "ams") })
		got := g.proxy("ord-1", "POST", keyForAMS)
		g.want(got, 200, "ams", "at last")
		const rerouted = "event: rerouted\ndata: {\"region\":\"ams\"}\n\n"
		if !strings.HasPrefix(got.body, rerouted) || !strings.Contains(got.body, "event: proxy_fallback") {
			t.Fatalf("stream %q", got.body)
		}
		id := strings.Split(got.body, `"job_id":"`)[1][:32]
		for _, name := range []string{"ord-1", "ord-2"} {
			g.want(g.send("GET", name, "/jobs/"+id, ""), 200, "ams", `"status":"completed"`)
			g.want(g.send("GET", name, "/jobs/"+id+"/stream", ""), 200, "ams", rerouted)
			g.want(g.send("GET", name, "/jobs/"+strings.Repeat("0", 32), ""), 404, "", "job not found")
		}
		g.cut("ord-1", "ams-1")
		g.cut("ord-1", "ams-2")
		g.want(g.send("GET", "ord-1", "/jobs/"+id, ""), 502, "", `"region":"ams"`)
	})
}

func TestForwardWaitsForALongTour(t *testing.T) {
	inRegions(t, []string{"ord-1", "ord-2", "nrt", "syd", "iad"}, nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Hang(), "ord", "iad", "nrt")
		g.respond(nodetest.Text("syd").Late(2*time.Second), "syd")
		for i, name := range []string{"ord-1", "ord-2"} { // One of them is not the owner.
			start := time.Now()
			body := g.job("GET", fmt.Sprint("order-", i), map[string]any{"url": g.target.URL("/"), "user_id": "ada"})
			g.want(g.send("POST", name, "/proxy", body), 200, "syd", "syd")
			if took := time.Since(start); took < 11*time.Second {
				t.Errorf("tour %d took %v, which is within the usual timeout of a forward", i, took)
			}
			time.Sleep(20 * time.Second) // The breakers close.
		}
	})
}

func TestSaturatedRegionsDoNotRedirectInACircle(t *testing.T) {
	tiny := func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 1 }
	inRegions(t, []string{"ord", "ams"}, tiny, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503).With("Retry-After", "60"), "ord", "ams")
		var fill sync.WaitGroup
		for _, name := range []string{"ord", "ams"} { // A hop that commits fills the queue and opens the breaker.
			fill.Go(func() { g.send("POST", name, "/proxy", g.job("POST", "fill", map[string]any{"user_id": name})) })
			time.Sleep(time.Second)
		}
		for _, name := range []string{"ord", "ams"} {
			for i := 0; g.send("POST", name, "/jobs", g.job("POST", fmt.Sprint("fill", i), nil)).status == 201; i++ {
			}
		}
		before := len(g.target.Requests())
		var both sync.WaitGroup
		for _, name := range []string{"ord", "ams"} {
			both.Go(func() {
				got := g.proxy(name, "POST", "key of "+name)
				if g.want(got, 429, "", `"limit_reason":"redirect_exhausted"`); got.header.Get("Retry-After") != "900" {
					t.Errorf("Retry-After is %q", got.header.Get("Retry-After"))
				}
			})
		}
		both.Wait()
		hops := g.nodes["ord"].Gauge("aquifer_redirect_hops_total")
		g.want(g.proxy("ord", "POST", "behind the gate"), 429, "", "a recent request")
		if more := g.nodes["ord"].Gauge("aquifer_redirect_hops_total") - hops; more != 0 || len(g.target.Requests()) != before {
			t.Errorf("%v hops behind a closed gate, %d attempts", more, len(g.target.Requests())-before)
		}
		g.respond(nodetest.Status(200), "ord", "ams")
		fill.Wait()
	})
}

func TestRejectionOfOneRequestDoesNotCloseTheGate(t *testing.T) {
	gatesAreOpen := func(g *regional) {
		g.t.Helper()
		for name, n := range g.nodes {
			if view, err := n.Client().Regions(g.t.Context()); err != nil || len(view.ClosedGates) != 0 {
				g.t.Errorf("%s has the closed gates %v, %v", name, view.ClosedGates, err)
			}
		}
	}
	t.Run("one key in two regions", func(t *testing.T) {
		inRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *regional) {
			g.respond(nodetest.Status(503).Late(time.Second), "ord", "ams")
			var both sync.WaitGroup
			for name := range g.nodes {
				both.Go(func() {
					if got := g.proxy(name, "POST", "same key"); got.status != 200 && len(got.header.Get("Retry-After")) != 1 {
						t.Errorf("got %d with Retry-After %q", got.status, got.header.Get("Retry-After"))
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
		inRegions(t, []string{"ord", "ams"}, small, func(t *testing.T, g *regional) {
			g.respond(nodetest.Status(503), "ord")
			g.want(g.send("POST", "ord", "/proxy", g.job("POST", "large", map[string]any{"body": strings.Repeat("x", 10_000)})), 429, "", "too large")
			gatesAreOpen(g)
		})
	})
}

func TestGateClosesForOneTargetAndOpensWhenARegionReturns(t *testing.T) {
	inRegions(t, []string{"ord", "ams"}, nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord")
		g.nodes["ams"].Kill(nodetest.ProcessDeath)
		time.Sleep(time.Millisecond)
		g.want(g.proxy("ord", "POST", "a"), 429, "", "could not be reached")
		view, err := g.nodes["ord"].Client().Regions(t.Context())
		if err != nil || len(view.ClosedGates) != 1 || view.ClosedGates[0].Target != "http://api.test" || view.Regions[0].State != "down" {
			t.Errorf("view %+v, %v", view, err)
		}
		g.nodes["ams"].Start()
		time.Sleep(3 * time.Second)
		g.want(g.proxy("ord", "POST", "a"), 200, "ams", "ams")
	})
}

func TestHopFieldsOfAClientAreIgnored(t *testing.T) {
	inRegions(t, []string{"ord-1", "ord-2", "ams"}, nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ord")
		for _, name := range []string{"ord-1", "ord-2"} {
			body := g.job("POST", name, map[string]any{"origin_machine_id": "me", "direct_only": true, "visited_regions": []string{"ams"}})
			g.want(g.send("POST", name, "/proxy", body), 200, "ams", "ams")
		}
	})
}

func TestHopFromANodeWithASlowClockIsAcceptedAndNotRedirectedAgain(t *testing.T) {
	inRegions(t, threeRegions(), nil, func(t *testing.T, g *regional) {
		g.respond(nodetest.Status(503), "ams")
		seal, err := cluster.NewSeal("ord", regionsSecret)
		if err != nil {
			t.Fatal(err)
		}
		body := g.job("POST", "k", map[string]any{"origin_machine_id": "ord"})
		signed := httptest.NewRequest("POST", "/proxy", nil)
		seal.Sign(signed, "", []byte(body))
		var header []string
		for name := range signed.Header {
			header = append(header, name, signed.Header.Get(name))
		}
		time.Sleep(5 * time.Second)
		time.AfterFunc(500*time.Millisecond, func() { g.respond(nodetest.Text("ams"), "ams") })
		g.want(g.send("POST", "ams", "/proxy", body, header...), 200, "", "event: completed")
		if hops := g.nodes["ams"].Gauge("aquifer_redirect_hops_total"); hops != 0 {
			t.Errorf("ams made %v hops", hops)
		}
	})
}

func TestRegionWithAnotherSecretIsDown(t *testing.T) {
	ownSecret := func(c *node.Config) { c.Cluster.PeerSecret = []string{"the secret of region " + c.Regions.Self} }
	inRegions(t, []string{"ord", "ams"}, ownSecret, func(t *testing.T, g *regional) {
		health, err := g.nodes["ord"].Client().Health(t.Context())
		if err != nil || health.Regions.Regions[0].State != "down" || !strings.Contains(health.Regions.Regions[0].Error, "different secrets") {
			t.Errorf("health %+v, %v", health.Regions, err)
		}
	})
}

func TestClientProxy(t *testing.T) {
	inRegions(t, []string{"ord", "ams"}, func(c *node.Config) { c.StreamMaxSeconds = 1 }, func(t *testing.T, g *regional) {
		proxy := func(key string) *client.Proxied {
			got, err := g.nodes["ord"].Client().Proxy(t.Context(), client.Submission{
				UserID: "ada", IdempotentKey: key, Method: "POST", URL: g.target.URL("/"), WebhookURL: g.hooks.URL("/"),
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { got.Close() })
			return got
		}
		g.respond(nodetest.Status(500).Body("oops"), "ord")
		if got := proxy("a"); got.Response == nil || got.Response.StatusCode != 500 || got.Region != "" {
			t.Errorf("direct: %+v", got)
		}
		if got := proxy("a"); got.Duplicate == nil || got.Duplicate.Result.Body != "oops" {
			t.Errorf("duplicate: %+v", got)
		}
		g.respond(nodetest.Status(503).With("Retry-After", "5"), "ord", "ams")
		got := proxy("b")
		time.AfterFunc(time.Second, func() { g.respond(nodetest.Text("done"), "ams") })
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
		if _, err := g.nodes["ord"].Client().Proxy(t.Context(), client.Submission{}); err == nil || !strings.Contains(err.Error(), "status 400") {
			t.Errorf("empty submission: %v", err)
		}
	})
}
