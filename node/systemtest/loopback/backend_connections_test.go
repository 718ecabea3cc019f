package loopback_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
)

func runWithRoutes(t *testing.T, routes map[string]node.Route) *node.Node {
	t.Helper()
	cfg := mustConfig(t, "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_SHUTDOWN_QUIESCE_MS=0")
	cfg.Routes = routes
	return runConfig(t, cfg)
}

// runConfig runs a node until the test ends.
func runConfig(t *testing.T, cfg node.Config) *node.Node {
	t.Helper()
	n, err := node.New(cfg, node.Deps{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	<-n.Ready()
	return n
}

func TestOnlyARouteCanNameASocket(t *testing.T) {
	dir, _ := os.MkdirTemp("", "socket") //nolint:usetesting // the path of t.TempDir may be too long for a socket
	defer os.RemoveAll(dir)
	routes := make(map[string]node.Route)
	for _, name := range []string{"one", "two"} {
		l, err := net.Listen("unix", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, name, r.URL) }))
		routes[name] = node.Route{URL: "unix:" + l.Addr().String()}
	}
	api := "http://" + runWithRoutes(t, routes).Addr().String()
	for name, route := range routes {
		if got := request(t, "GET", api+"/via/"+name+"/page?a", ""); got != name+"/page?a" {
			t.Errorf("route %s responded with %q", name, got)
		}
		job := fmt.Sprintf(`{"user_id":"u","idempotent_key":"k","method":"GET","url":%q}`, route.URL)
		if got := request(t, "POST", api+"/jobs", job); !strings.Contains(got, "url must") {
			t.Errorf("a job for a socket got %s", got)
		}
	}
}

func TestRouteTrustsItsOwnCAUnderItsServerName(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		backend := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			host, _, _ := net.SplitHostPort(r.Host)
			fmt.Fprintln(w, r.TLS.ServerName, host, r.Header.Get("X-Forwarded-For"))
		}))
		backend.EnableHTTP2 = http2
		backend.StartTLS()
		t.Cleanup(backend.Close)
		ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: backend.Certificate().Raw}))
		n := runWithRoutes(t, map[string]node.Route{
			"site":       {URL: backend.URL, CA: ca, ServerName: "example.com", Listen: "127.0.0.1:0"},
			"wrong-name": {URL: backend.URL, CA: ca, ServerName: "other.test", MaxWait: 100 * time.Millisecond},
			"no-ca":      {URL: backend.URL, MaxWait: 100 * time.Millisecond},
		})
		if got := request(t, "GET", "http://"+n.RouteAddr("site").String(), ""); got != "example.com example.com 127.0.0.1\n" {
			t.Errorf("got %q", got)
		}
		for _, route := range []string{"wrong-name", "no-ca"} {
			if got := request(t, "GET", "http://"+n.Addr().String()+"/via/"+route, ""); !strings.Contains(got, `"error"`) {
				t.Errorf("%s: got %q", route, got)
			}
		}
	}
}
