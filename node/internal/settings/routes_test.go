package settings_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func configWithRoutes(t *testing.T, file string, env ...string) (node.Config, []node.Warning, error) {
	t.Helper()
	return node.FromEnv(append(env, "CONFIG_PATH="+writeFile(t, file)), "host")
}

func TestRoutesAreRead(t *testing.T) {
	c, warnings, err := configWithRoutes(t, `
routes:
  plain: {url: "https://a.example.com/"}
  Own_2: {URL: "http://b.example.com:81/v1", maxWait: 2m, max_body: 25MB, batches: Local}`)
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	var printed strings.Builder
	if err := c.Print(&printed); err != nil {
		t.Fatal(err)
	}
	const want = `# Routes
#   Own_2: {url: "http://b.example.com:81/v1", max_wait: 120, max_body: 26214400, batches: local}
#   plain: {url: "https://a.example.com", max_wait: 300, max_body: 33554432}
`
	if !strings.HasSuffix(printed.String(), want) {
		t.Errorf("got\n%s", &printed)
	}
}

func TestRouteDefaultsYieldToTheFile(t *testing.T) {
	for _, tt := range []struct {
		rest       string
		timeout    time.Duration
		concurrent int
		warnings   int
	}{
		{"", 10 * time.Minute, settings.RouteMaxConcurrent, 0},
		{"defaults: {timeout: 30, rps: 2, max_concurrent: 1}", 30 * time.Second, 1, 3},
		{`upstreams: {"*.example.com": {timeout: 5, max_concurrent: 3}}`, 5 * time.Second, 3, 1},
		{"upstreams: {a.example.com: {rps: 50}}", 10 * time.Minute, 1, 1},
	} {
		c, warnings, err := configWithRoutes(t, "routes: {a: {url: 'https://A.example.com:443/v1'}}\n"+tt.rest)
		if got := c.Targets.For("a.example.com"); err != nil || got.Timeout != tt.timeout || got.MaxConcurrent != tt.concurrent || len(warnings) != tt.warnings {
			t.Errorf("%s: got %+v, %v, %v", tt.rest, got, warnings, err)
		}
	}
}

func TestJobsForAKnownProviderHaveThePaceOfItsRoute(t *testing.T) {
	got := configOfFile(t, "routes: {r: {url: 'https://api.openai.com/v1'}}").Targets.For("api.openai.com")
	if got.Jobs != (pace.JobLimits{}) {
		t.Errorf("its jobs are limited to %+v", got.Jobs)
	}
}

func TestRouteLearnsAndRampsUnlessTheFileSaysOtherwise(t *testing.T) {
	for file, want := range map[string]node.Target{
		``:                                   {RPS: 10_000, MaxConcurrent: 4096, Metering: pace.Metering{LearnLimits: true, StartRPS: 10}},
		`defaults: {learn_limits: false}`:    {RPS: 10_000, MaxConcurrent: 4096, Metering: pace.Metering{StartRPS: 10}},
		`defaults: {hint_scope: Tenant}`:     {RPS: 10_000, MaxConcurrent: 4096, TenantHints: true, Metering: pace.Metering{LearnLimits: true, StartRPS: 10}},
		`defaults: {max_concurrent: 7}`:      {RPS: 2, MaxConcurrent: 7, Metering: pace.Metering{LearnLimits: true}},
		`upstreams: {"*.example": {rps: 5}}`: {RPS: 5, MaxConcurrent: 1, Metering: pace.Metering{LearnLimits: true}},
	} {
		got := configOfFile(t, "routes: {r: {url: 'https://api.example/v1'}}\n"+file).Targets.For("api.example")
		want.Written.RPS = want.RPS == 5
		want.Written.MaxConcurrent = want.MaxConcurrent == 7
		want.HostWide.RPS = want.Written.RPS
		if want.RPS == 10_000 {
			want.Jobs = pace.JobLimits{RPS: 2, MaxConcurrent: 1}
		}
		if got.Timeout = 0; got != want {
			t.Errorf("%s: got %+v, want %+v", file, got, want)
		}
	}
}

func TestLimitsInARoutesEntry(t *testing.T) {
	for _, tt := range []struct {
		keys, rest string
		rps        float64
		concurrent int
	}{
		{"rps: unlimited", "", 1e9, settings.RouteMaxConcurrent},
		{"rps: 300/min", "", 5, settings.RouteMaxConcurrent},
		{"maxConcurrent: 8", "", settings.RouteRPS, 8},
		{"rps: 5", "  b: {url: 'https://a.example.com/v2', rps: 5, max_concurrent: 8}", 5, 8},
		{"rps: 5", "  b: {url: 'https://a.example.com:81', rps: 6}", 5, settings.RouteMaxConcurrent},
		{"rps: 5", "upstreams: {a.example.com: {max_concurrent: 8}}", 5, 8},
		{"rps: 5", `upstreams: {"*.example.com": {rps: 1}}`, 5, settings.RouteMaxConcurrent},
		{"rps: 5, max_concurrent: 8", "defaults: {rps: 2, max_concurrent: 1}", 5, 8},
	} {
		c, warnings, err := configWithRoutes(t, "routes:\n  a: {url: 'https://a.example.com', "+tt.keys+"}\n"+tt.rest)
		got := c.Targets.For("a.example.com")
		if err != nil || len(warnings) > 0 || got.RPS != tt.rps || got.MaxConcurrent != tt.concurrent || got.Timeout != settings.RouteTimeout || !got.Metering.LearnLimits {
			t.Errorf("%s, %s: got %+v, %v, %v", tt.keys, tt.rest, got, warnings, err)
		}
	}
}

func TestLimitsThatSlowOrMissARouteAreWarnedOf(t *testing.T) {
	for rest, want := range map[string]string{
		"defaults: {rps: 2, max_concurrent: 1}": "limited to max_concurrent: 1, the value under defaults; set max_concurrent in the route's entry",
		"upstreams: {a.example.com: {rps: 50}}": "limited to max_concurrent: 1, the default of hosts without a route",
		"upstreams: {OpenAI: {rps: 50}}":        "do not apply to the route to a.example.com; move them to routes.OpenAI",
	} {
		_, warnings, err := configWithRoutes(t, "routes: {OpenAI: {url: 'https://a.example.com'}}\n"+rest)
		if err != nil || !strings.Contains(fmt.Sprint(warnings), want) {
			t.Errorf("%s: got %v, %v", rest, warnings, err)
		}
	}
	if _, warnings, err := configWithRoutes(t, "routes: {llm: {url: 'http://llm'}}\nupstreams: {llm: {timeout: 5}}"); err != nil || len(warnings) > 0 {
		t.Errorf("a route named as its host: got %v, %v", warnings, err)
	}
}

func TestBrokenRoutes(t *testing.T) {
	const url = `url: "https://a.example.com"`
	for _, tt := range []struct{ routes, name, rule string }{
		{`[a]`, "routes", "an entry for each route"},
		{`{a: "https://a.example.com"}`, "routes.a", "a block of url"},
		{`{a: {}}`, "routes.a.url", settings.RouteURLRule},
		{`{a: {url: a.example.com}}`, "routes.a.url", settings.RouteURLRule},
		{`{a: {url: "https://me:secret@a.example.com"}}`, "routes.a.url", settings.RouteURLRule},
		{`{a: {url: "https://a.example.com?key=secret"}}`, "routes.a.url", settings.RouteURLRule},
		{`{a: {url: "https://other.test"}}`, "routes.a.url", "AQUIFER_ALLOWED_URL_DOMAINS"},
		{`{a/b: {` + url + `}}`, "routes.a/b", settings.RouteNameRule},
		{`{a: {` + url + `, max_wait: 0}}`, "routes.a.max_wait", settings.MaxWaitRule},
		{`{a: {` + url + `, max_wait: soon}}`, "routes.a.max_wait", settings.MaxWaitRule},
		{`{a: {` + url + `, max_body: 1GB}}`, "routes.a.max_body", settings.MaxBodyRule},
		{`{a: {` + url + `, pool: p}}`, "routes.a", "only one of url, urls, backends and pool"},
		{`{a: {urls: []}}`, "routes.a.urls", "a list of 1 to 1000 different URLs"},
		{`{a: {urls: ["https://a.example.com", "https://a.example.com/"]}}`, "routes.a.urls", "different URLs"},
		{`{a: {urls: ["https://a.example.com", "b.test:80"]}}`, "routes.a.urls", "an absolute http or https URL"},
		{`{a: {pool: ".."}}`, "routes.a.pool", "1 to 128 bytes"},
		{`{a: {` + url + `, resume_for: 2h}}`, "routes.a.resume_for", "whole seconds from 0 to 3600"},
		{`{a: {` + url + `, rph: 5}}`, "routes.a.rph", "max_body, resume_for, batches, isolate_users, users, listen, trusted_proxies, user_header, anonymous, api, health_path, sticky, replay, login_cookie, login_path, login_field, session_path, session_backend, ca_file, server_name, api_key_env, api_key_file, api_key_header, rps, max_concurrent"},
		{`{a: {` + url + `, batches: true}}`, "routes.a.batches", "local or provider"},
		{`{a: {` + url + `, rps: 0}}`, "routes.a.rps", settings.RPSRule},
		{`{a: {` + url + `, max_concurrent: many}}`, "routes.a.max_concurrent", settings.MaxConcurrentRule},
		{`{a: {` + url + `, weights: {ann: much}}}`, "routes.a.weights.ann", settings.WeightRule},
		{`{a: {` + url + `, rps: 5}, b: {` + url + `, rps: 6}}`, "routes.b.rps", "unset or 5 as in routes.a, because both limit the host a.example.com"},
		{`{a: {` + url + `, cost: job}}` + "\ntargets: {A.example.com: {cost: llm_tokens}}", "routes.a.cost", "llm_tokens as in targets.A.example.com"},
	} {
		_, _, err := configWithRoutes(t, "routes: "+tt.routes, "AQUIFER_ALLOWED_URL_DOMAINS=example.com")
		if err == nil {
			t.Errorf("%s is accepted", tt.routes)
		} else if text := err.Error(); !strings.Contains(text, tt.name+" in ") || !strings.Contains(text, tt.rule) ||
			strings.Contains(text, "secret") || strings.Count(text, " in /") != 1 {
			t.Errorf("%s: %s", tt.routes, text)
		}
	}
}

func TestAutoConcurrencyIsReadAndPrinted(t *testing.T) {
	for file, want := range map[string]string{
		"routes: {r: {url: 'http://a.test', max_concurrent: auto}}":                  "{rps: 10000, max_concurrent: auto,",
		"upstreams: {a.test: {max_concurrent: Auto up to 64}}":                       "{rps: 10000, max_concurrent: auto up to 64,",
		"upstreams: {a.test: {max_concurrent: auto, rps: 3}}":                        "{rps: 3, max_concurrent: auto,",
		"defaults: {max_concurrent: auto}\nupstreams: {a.test: {timeout: 5}}":        "{rps: 10000, max_concurrent: auto,",
		"defaults: {max_concurrent: auto}\nupstreams: {a.test: {max_concurrent: 4}}": "{rps: 2, max_concurrent: 4,",
	} {
		var printed strings.Builder
		if c := configOfFile(t, file); c.Print(&printed) != nil || !strings.Contains(printed.String(), "a.test: "+want) {
			t.Errorf("%s: got\n%s", file, &printed)
		}
	}
	for _, value := range []string{"automatic", "auto up to 0", "auto up to 70000", "[auto]"} {
		_, _, err := configWithRoutes(t, "defaults: {max_concurrent: "+value+"}")
		if err == nil || !strings.Contains(err.Error(), `defaults.max_concurrent in`) || !strings.Contains(err.Error(), `must be "auto"`) {
			t.Errorf("%s: got %v", value, err)
		}
	}
}
