package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestStatusShowsBackends(t *testing.T) {
	quota := func(model string, remaining float64) client.BackendQuota {
		return client.BackendQuota{Model: model, Name: "requests", Limit: 50, Remaining: remaining}
	}
	backends := []client.RouteBackend{
		{
			Name: "gpu", Health: "healthy", Models: []string{"small"}, PromptCache: &client.PromptCache{HitRate: 0.9},
			Load: &client.BackendLoad{InFlight: 3, MaxConcurrent: 4, Calls: 30, Share: 0.75},
		},
		{
			Name: "paid", Health: "healthy", SpillAfterMS: 5000, Models: []string{"a", "b", "c", "d", "e"},
			Quotas: []client.BackendQuota{quota("a", 40), quota("b", 2)}, Load: &client.BackendLoad{Calls: 10, Share: 0.25},
		},
		{Name: "eu", Health: "no_credit"},
	}
	s := nodeStatus{Routes: []client.Route{{Name: "llm", PoolID: "llm", Backends: backends}}}
	const want = `
ROUTE  BACKEND          HEALTH     IN FLIGHT  CALLS  SHARE  CACHE HITS  QUOTA LEFT              MODELS
llm    eu               no credit  -          -      -      -           -                       -
llm    gpu              healthy    3 of 4     30     75%    90%         -                       small
llm    paid (after 5s)  healthy    0          10     25%    -           2 of 50 requests for b  a, b, c and 2 more
`
	if got := s.format("http://node"); !strings.HasSuffix(got, want) {
		t.Errorf("got:\n%s\nwant it to end with:%s", got, want)
	}

	s.Routes[0].Backends = append(slices.Repeat(backends[:1], statusRows+1), backends[2])
	if got := s.format("http://node"); !strings.Contains(got, "no credit") || !strings.Contains(got, "and 2 more; see") {
		t.Errorf("a long table must show the unhealthy backend, and count the omitted rows:\n%s", got)
	}
}

func TestStatusShowsTheCacheOfASingleServer(t *testing.T) {
	s := nodeStatus{
		Routes:  []client.Route{{Name: "llm", URL: "http://gpu", PromptCache: &client.PromptCache{HitRate: 0.5, Estimated: true}}},
		Targets: []client.Target{{Host: "gpu", Backlog: 3, Bottleneck: client.Bottleneck{Limit: "prompt_cache"}}},
	}
	got := s.format("http://node")
	for _, want := range []string{"to http://gpu, cache hits 50% (estimated)\n", "prompt_cache (busy backend or full cache)  -\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("the status lacks %q:\n%s", want, got)
		}
	}
}

func TestStatusSaysWhyACacheSizeIsNotInUse(t *testing.T) {
	var out strings.Builder
	cache := &client.PromptCache{HitRate: 0.9, Estimated: true, SizeUnused: "the reason"}
	printBackends(&out, []client.Route{{Name: "llm", Backends: []client.RouteBackend{{Name: "gpu", PromptCache: cache}}}})
	if got := out.String(); strings.Contains(got, "90%") || !strings.HasSuffix(got, "The cache size of gpu is not in use: the reason.\n") {
		t.Errorf("got:\n%s", got)
	}
}
