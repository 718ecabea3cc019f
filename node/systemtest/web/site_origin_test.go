package web_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// strictSite serves only HTTPS requests for its own name, as Django does with ALLOWED_HOSTS and SECURE_SSL_REDIRECT.
type strictSite struct {
	name     string
	closes   bool // it responds to another host as nginx does with 444
	refused  atomic.Int32
	draining atomic.Bool
}

func (b *strictSite) serve(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Host != "shop.example":
		if b.refused.Add(1); b.closes {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusBadRequest)
	case r.Header.Get("X-Forwarded-Proto") != "https":
		w.WriteHeader(http.StatusMovedPermanently)
	case r.URL.Path == "/healthz" && b.draining.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path != "/" && r.URL.Path != "/healthz":
		w.WriteHeader(http.StatusNotFound)
	default:
		fmt.Fprint(w, b.name)
	}
}

// visitShop loads a page each second, and returns how many each backend has served.
func visitShop(s *fixture.Stage, seconds int) map[string]int {
	c, pages := dialPort(s), map[string]int{}
	defer c.Close()
	for range seconds {
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: shop.example\r\nX-Forwarded-Ssl: on\r\n\r\n")
		pages[c.next()]++
		time.Sleep(time.Second)
	}
	return pages
}

func TestHealthChecksAdoptTheHostAndSchemeOfTheSite(t *testing.T) {
	for _, closes := range []bool{false, true} {
		fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://a.test, http://b.test], health_path: /healthz}}`, func(t *testing.T, s *fixture.Stage) {
			a, b := &strictSite{name: "a", closes: closes}, &strictSite{name: "b", closes: closes}
			defer fixture.StartServer(t, s.Fleet, "a.test", a.serve)()
			defer fixture.StartServer(t, s.Fleet, "b.test", b.serve)()
			time.Sleep(5 * time.Second)
			visitShop(s, 1)
			before := a.refused.Load() + b.refused.Load()
			if pages := visitShop(s, 40); pages["200 a"] == 0 || pages["200 a"]+pages["200 b"] != 40 || a.refused.Load()+b.refused.Load() != before {
				t.Errorf("got %v, and %d more checks were refused", pages, a.refused.Load()+b.refused.Load()-before)
			}
			wantBackendsUp(s, 2)
			a.draining.Store(true)
			visitShop(s, 7)
			if pages := visitShop(s, 10); pages["200 b"] != 10 {
				t.Errorf("while a drains, got %v", pages)
			}
		})
	}
}

func TestMisspelledHealthPathCausesOneWarning(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://a.test], health_path: /helthz}}`, func(t *testing.T, s *fixture.Stage) {
		a := &strictSite{name: "a"}
		defer fixture.StartServer(t, s.Fleet, "a.test", a.serve)()
		visitShop(s, 2)
		time.Sleep(5 * time.Second)
		before := a.refused.Load()
		time.Sleep(time.Minute)
		if lines := linesWith(s.Node, "health_path gets"); len(lines) != 1 || a.refused.Load() != before {
			t.Errorf("the log has %q, and %d more checks were refused", lines, a.refused.Load()-before)
		}
	})
}

func TestMaintenanceOfOneTenantMarksNoBackendDown(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://a.test, http://b.test], health_path: /healthz}}`, func(t *testing.T, s *fixture.Stage) {
		var maintenance, draining atomic.Bool
		for _, name := range []string{"a.test", "b.test"} {
			defer fixture.StartServer(t, s.Fleet, name, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Host == name:
					w.WriteHeader(http.StatusBadRequest)
				case r.Host == "www.example":
					w.WriteHeader(http.StatusMovedPermanently)
				case r.Host == "shop.example" && maintenance.Load(), name == "a.test" && r.URL.Path == "/healthz" && draining.Load():
					w.WriteHeader(http.StatusServiceUnavailable)
				}
			})()
		}
		visit := func(host string) {
			c := dialPort(s)
			defer c.Close()
			fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: %s\r\n\r\n", host)
			c.next()
		}
		visitShop(s, 5)
		visit("blog.example")
		visitShop(s, 1)
		maintenance.Store(true)
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			wantBackendsUp(s, 2)
		}
		visit("www.example")
		draining.Store(true)
		time.Sleep(5 * time.Second)
		wantBackendsUp(s, 1)
	})
}

func TestRefusedHealthCheckCausesAWarningBeforeTheFirstVisit(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://a.test], health_path: /helthz}}`, func(t *testing.T, s *fixture.Stage) {
		a := &strictSite{name: "a"}
		defer fixture.StartServer(t, s.Fleet, "a.test", a.serve)()
		for a.refused.Load() < 4 {
			time.Sleep(100 * time.Millisecond)
		}
		if lines := linesWith(s.Node, "health_path gets"); len(lines) != 1 || !strings.Contains(lines[0], "status=400") {
			t.Fatalf("before a visit, the log has %q", lines)
		}
		visitShop(s, 20)
		if lines := linesWith(s.Node, "health_path gets"); len(lines) != 2 || !strings.Contains(lines[1], "status=404") {
			t.Errorf("after a visit, the log has %q", lines)
		}
	})
}

func TestStaticHostDoesNotHideTheFailureOfOneCopy(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://a.test, http://b.test], health_path: /healthz}}`, func(t *testing.T, s *fixture.Stage) {
		broken := map[string]*atomic.Bool{"a.test": {}, "b.test": {}}
		for name, isBroken := range broken {
			defer fixture.StartServer(t, s.Fleet, name, func(w http.ResponseWriter, r *http.Request) {
				if r.Host == name {
					w.WriteHeader(http.StatusBadRequest)
				} else if r.Host == "shop.example" && isBroken.Load() {
					w.WriteHeader(http.StatusInternalServerError)
				}
			})()
		}
		visitShop(s, 5)
		c := dialPort(s)
		defer c.Close()
		fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: static.example\r\n\r\n")
		c.next()
		for _, step := range []struct {
			a, b bool
			up   float64
		}{{true, false, 1}, {false, false, 2}, {true, true, 2}, {false, false, 2}, {false, true, 1}} {
			broken["a.test"].Store(step.a)
			broken["b.test"].Store(step.b)
			time.Sleep(7 * time.Second)
			if wantBackendsUp(s, step.up); !step.a && !step.b {
				visitShop(s, 1)
			}
		}
	})
}
