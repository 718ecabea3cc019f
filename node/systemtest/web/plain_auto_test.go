package web_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// probedSite is a server at which /wait takes a second without any work. It counts the probes that it gets.
type probedSite struct {
	heads, checks atomic.Int64
	header        atomic.Pointer[[2]string] // of every response
}

func (p *probedSite) serve(w http.ResponseWriter, r *http.Request) {
	if h := p.header.Load(); h != nil {
		w.Header().Set(h[0], h[1])
	}
	switch {
	case r.Method == http.MethodHead:
		p.heads.Add(1)
	case r.URL.Path == "/healthz":
		p.checks.Add(1)
	case r.URL.Path == "/limited":
		p.checks.Add(1)
		w.WriteHeader(http.StatusTooManyRequests)
	default:
		time.Sleep(time.Second)
	}
}

// servePrivately serves web.test at a private address.
func servePrivately(s *fixture.Stage, h http.HandlerFunc) (stop func()) {
	s.Net.MachineAt("web.test", "10.0.0.1")
	return fixture.StartServer(s.T, s.Fleet, "web.test", h)
}

// burstAtPort sends 60 calls at once, and returns how long they took.
func burstAtPort(s *fixture.Stage, path string) time.Duration {
	began, calls := time.Now(), make([]*fixture.ViaCall, 60)
	for i := range calls {
		calls[i] = s.CallPort("GET", path)
	}
	for _, call := range calls {
		call.Want(s.T, 200, "")
	}
	return time.Since(began)
}

func TestAutoProbesOnlyWhereItMay(t *testing.T) {
	for route, want := range map[string]struct {
		heads, checks int64 // 3 stands for several
		within        time.Duration
	}{
		`url: "http://web.test"`:                                     {3, 0, 1200 * time.Millisecond},
		`urls: ["http://web.test"]`:                                  {3, 0, 1200 * time.Millisecond},
		`url: "http://web.test", max_concurrent: 100`:                {0, 0, 1100 * time.Millisecond},
		`url: "http://public.test"`:                                  {0, 0, 1100 * time.Millisecond},
		`urls: ["http://public.test"]`:                               {0, 0, 5100 * time.Millisecond},
		`url: "http://public.test", health_path: /healthz`:           {0, 3, 1200 * time.Millisecond},
		`urls: ["http://public.test/app"], health_path: /healthz`:    {0, 3, 1200 * time.Millisecond},
		`urls: ["http://web.test"], health_path: "/limited?by=test"`: {0, 2, 4100 * time.Millisecond}, // a probe and a health check
	} {
		fixture.PlayFile(t, `routes: {api: {listen: ":3000", api: http, `+route+`}}`, func(t *testing.T, s *fixture.Stage) {
			var site probedSite
			defer servePrivately(s, site.serve)()
			defer fixture.StartServer(t, s.Fleet, "public.test", site.serve)()
			took := burstAtPort(s, "/wait")
			heads, checks := site.heads.Load(), site.checks.Load()
			if took > want.within || min(heads, 3) != want.heads || min(checks, 3) != want.checks {
				t.Errorf("%s: the burst took %v, with %d HEADs and %d health checks", route, took, heads, checks)
			}
		})
	}
}

func TestPortProtectsOnePrivateURL(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", api: http, url: "http://web.test"}}`, func(_ *testing.T, s *fixture.Stage) {
		defer servePrivately(s, fourWorkers(""))()
		wantPromptPages(s, time.Minute, 2*time.Minute)
	})
}

// nodesThatForward returns how many nodes pass a web request on to another.
func nodesThatForward(r *fixture.Cluster, headers ...string) (n int) {
	for _, r.Node = range r.Nodes {
		owner := r.CallPort("GET", "/wait", headers...).Want(r.T, 200, "").Header.Get("X-Aquifer-Cluster-Owner")
		if owner != "" && owner != r.Node.Name {
			n++
		}
	}
	return n
}

func TestOnlyOtherLimitsThanProbesNeedAnOwner(t *testing.T) {
	for _, backend := range oneServerAndPool {
		for setting, want := range map[string]int{
			"max_wait: 60": 0, "max_concurrent: auto": 0, "max_concurrent: auto up to 50": 2, "max_concurrent: 50": 2, "rps: 50": 2,
			"users: {ada: {max_concurrent: 2}}": 2,
		} {
			path := filepath.Join(t.TempDir(), "aquifer.yaml")
			fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
				var site probedSite
				defer servePrivately(r.Stage, site.serve)()
				for _, r.Node = range r.Nodes {
					r.LoadYAML(path, fmt.Sprintf(`routes: {api: {listen: ":3000", %s, %s}}`, backend, setting))
				}
				check := func(when string, want int, headers ...string) {
					nodesThatForward(r)
					time.Sleep(5 * time.Second)
					if got := nodesThatForward(r, headers...); got != want {
						t.Errorf("%s, %s, %s: %d nodes forward; want %d", backend, setting, when, got, want)
					}
				}
				check("a page", want)
				check("an MCP session", 2, "Mcp-Session-Id", "s")
				wantOfStream := want
				if !strings.HasPrefix(backend, "url:") { // the stream may start an MCP session at one of the backends
					wantOfStream = 2
				}
				check("an event stream", wantOfStream, "Accept", "text/event-stream")
				site.header.Store(&[2]string{"X-Aqueduct-Max-Concurrent", "5"})
				check("after a hint", 2)
			}, func(c *node.Config) { c.ConfigPath = path })
		}
	}
}
