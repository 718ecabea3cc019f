package node

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func configWithRoutes(t *testing.T, file string, env ...string) (Config, []Warning, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	return FromEnv(append(env, "CONFIG_PATH="+path), "host")
}

func TestRoutesAreRead(t *testing.T) {
	c, warnings, err := configWithRoutes(t, `
routes:
  plain: {url: "https://a.example.com/"}
  Own_2: {URL: "http://b.example.com:81/v1", maxWait: 2m, max_body: 25MB}`)
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	var printed strings.Builder
	c.printRoutes(&printed)
	const want = `# Routes
#   Own_2: {url: "http://b.example.com:81/v1", max_wait: 120, max_body: 26214400}
#   plain: {url: "https://a.example.com", max_wait: 300, max_body: 33554432}
`
	if printed.String() != want {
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
		{"", 10 * time.Minute, routeMaxConcurrent, 0},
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

func TestLimitsInARoutesEntry(t *testing.T) {
	for _, tt := range []struct {
		keys, rest string
		rps        float64
		concurrent int
	}{
		{"rps: 300/min", "", 5, routeMaxConcurrent},
		{"maxConcurrent: 8", "", routeRPS, 8},
		{"rps: 5", "  b: {url: 'https://a.example.com/v2', rps: 5, max_concurrent: 8}", 5, 8},
		{"rps: 5", "  b: {url: 'https://a.example.com:81', rps: 6}", 5, routeMaxConcurrent},
		{"rps: 5", "upstreams: {a.example.com: {max_concurrent: 8}}", 5, 8},
		{"rps: 5", `upstreams: {"*.example.com": {rps: 1}}`, 5, routeMaxConcurrent},
		{"rps: 5, max_concurrent: 8", "defaults: {rps: 2, max_concurrent: 1}", 5, 8},
	} {
		c, warnings, err := configWithRoutes(t, "routes:\n  a: {url: 'https://a.example.com', "+tt.keys+"}\n"+tt.rest)
		got := c.Targets.For("a.example.com")
		if err != nil || len(warnings) > 0 || got.RPS != tt.rps || got.MaxConcurrent != tt.concurrent || got.Timeout != routeTimeout || !got.Metering.LearnLimits {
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

func TestLogStatesTheLimitsOfEachRoute(t *testing.T) {
	c, _, err := configWithRoutes(t, "routes: {a: {url: 'https://a.example.com', rps: 5, cost_per_minute: 90}}\ndefaults: {max_concurrent: 3}")
	var log strings.Builder
	c.logRoutes(slog.New(slog.NewTextHandler(&log, nil)))
	const want = `name=a url=https://a.example.com max_wait=5m0s max_body=33554432 limits="{rps: 5, max_concurrent: 3, timeout: 600,`
	if err != nil || !strings.Contains(log.String(), want) || !strings.Contains(log.String(), "cost_per_minute: 90") {
		t.Errorf("got %s, %v", &log, err)
	}
}

func TestRouteBodyLimitYieldsToADeliberateSetting(t *testing.T) {
	for setting, want := range map[string]int64{"0": 0, "1000": 1000, "4MB": 32 << 20, "64MB": 64 << 20} {
		c, _, err := configWithRoutes(t, "routes: {a: {url: 'https://a.example.com'}}", "AQUIFER_MAX_BODY_BYTES="+setting)
		if err != nil || c.viaRoutes()["a"].MaxBodyBytes != want {
			t.Errorf("%s: got %+v, %v", setting, c.viaRoutes()["a"], err)
		}
	}
}

func TestBrokenRoutes(t *testing.T) {
	const url = `url: "https://a.example.com"`
	for _, tt := range []struct{ routes, name, rule string }{
		{`[a]`, "routes", "an entry for each route"},
		{`{a: "https://a.example.com"}`, "routes.a", "a block of url"},
		{`{a: {}}`, "routes.a.url", routeURLRule},
		{`{a: {url: a.example.com}}`, "routes.a.url", routeURLRule},
		{`{a: {url: "https://me:secret@a.example.com"}}`, "routes.a.url", routeURLRule},
		{`{a: {url: "https://a.example.com?key=secret"}}`, "routes.a.url", routeURLRule},
		{`{a: {url: "https://other.test"}}`, "routes.a.url", "AQUIFER_ALLOWED_URL_DOMAINS"},
		{`{a/b: {` + url + `}}`, "routes.a/b", routeNameRule},
		{`{a: {` + url + `, max_wait: 0}}`, "routes.a.max_wait", maxWaitRule},
		{`{a: {` + url + `, max_wait: soon}}`, "routes.a.max_wait", maxWaitRule},
		{`{a: {` + url + `, max_body: 1GB}}`, "routes.a.max_body", maxBodyRule},
		{`{a: {` + url + `, rpm: 5}}`, "routes.a.rpm", "max_body, rps, max_concurrent"},
		{`{a: {` + url + `, rps: 0}}`, "routes.a.rps", rpsRule()},
		{`{a: {` + url + `, max_concurrent: many}}`, "routes.a.max_concurrent", maxConcurrentRule()},
		{`{a: {` + url + `, weights: {ann: much}}}`, "routes.a.weights.ann", weightRule()},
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

func TestRoutesInCodeAreValidated(t *testing.T) {
	c := mustConfig(t)
	c.Routes = map[string]Route{"a": {URL: "https://a.example.com", MaxWait: -time.Second}}
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "Routes.a.max_wait") {
		t.Errorf("got %v", err)
	}
}
