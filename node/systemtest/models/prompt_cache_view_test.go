package models_test

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestNodeShowsHeldCallsAndTheHitRate(t *testing.T) {
	for name, route := range map[string]node.Route{
		"server": {URL: "http://gpu.test"},
		"pool":   {URLs: "http://gpu.test"},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				engine := llmsim.NewEngine(llmsim.EngineOptions{CacheTokens: 40_000, CachedTokens: true, Metrics: true})
				listener, err := s.Net.Machine("gpu.test").Process().Listen(t.Context(), "tcp", ":80")
				if err != nil {
					t.Fatal(err)
				}
				server := &http.Server{Handler: engine, ReadHeaderTimeout: time.Minute}
				go func() { _ = server.Serve(listener) }()
				defer func() { _ = server.Close() }()

				var agents sync.WaitGroup
				defer agents.Wait()
				for _, script := range llmsim.NewGenerator(1).Agents(12) {
					agents.Go(func() {
						for _, turn := range script[:6] {
							time.Sleep(turn.Pause)
							path, body := turn.Request(true, false)
							s.StartViaRequest(http.MethodPost, "/via/api"+path, string(body)).Wait()
						}
					})
				}
				wantHeldCall(s)
				agents.Wait()
				wantCacheTotals(s, engine.Totals())
			}, func(c *node.Config) {
				c.Routes = map[string]node.Route{"api": route, "twin": route}
				autoUpTo(64)(c)
				c.Targets.Default.Metering.LearnLimits = true // as for a route in the YAML file
			})
		})
	}
}

// wantHeldCall waits until the gauge counts a held call, and checks that its job says so.
func wantHeldCall(s *fixture.Stage) {
	s.T.Helper()
	s.Until(5*time.Minute, "a held call", func() bool { return s.Node.Gauge("aquifer_prompt_cache_held_calls") > 0 })
	held := func(id string) bool {
		_, body := s.Ask(http.MethodGet, "/jobs/"+id, "")
		return strings.Contains(body, `"for":"prompt_cache"`) && !strings.Contains(body, "eta_ms")
	}
	if !slices.ContainsFunc(s.JobIDs(), held) {
		s.T.Error("no job waits for prompt_cache without an ETA")
	}
}

// wantCacheTotals compares GET /routes and the metrics with the server's own counts.
func wantCacheTotals(s *fixture.Stage, want llmsim.Totals) {
	s.T.Helper()
	var list struct {
		Routes []client.Route `json:"routes"`
	}
	s.GetJSON("/routes", &list)
	got := list.Routes[0].PromptCache
	if backends := list.Routes[0].Backends; len(backends) > 0 {
		got = backends[0].PromptCache
	}
	if got == nil || got.PromptTokens != int64(want.PromptTokens) || got.CachedTokens != int64(want.CachedTokens) || got.Estimated {
		s.T.Fatalf("got %+v, and the server counts %+v", got, want)
	}
	prompt, cached := s.Node.Gauge("aquifer_backend_prompt_tokens_total"), s.Node.Gauge("aquifer_backend_cached_tokens_total")
	if prompt != float64(want.PromptTokens) || cached == 0 || got.HitRate != cached/prompt {
		s.T.Errorf("the metrics count %v of %v tokens, and the route has %+v", cached, prompt, got)
	}
	if _, body := s.Ask(http.MethodGet, "/metrics", ""); strings.Contains(body, `backend="http`) {
		s.T.Error("the metrics show the URL of a backend")
	}
	if _, body := s.Ask(http.MethodGet, "/routes?user_id=bob", ""); strings.Contains(body, "prompt_cache") {
		s.T.Errorf("the view of one user shows the cache: %s", body)
	}
}
