package nodetest_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// ownPort gives the route "api" the port 3000.
func ownPort(r node.Route) func(*node.Config) {
	r.Listen = ":3000"
	return func(c *node.Config) { c.Routes = map[string]node.Route{"api": r} }
}

func portOnRoute(c *node.Config) { ownPort(c.Routes["api"])(c) }

func (s *stage) routePort() string { return s.node.Machine.Name() + ":3000" }

func (s *stage) callPort(method, path string, headers ...string) *viaCall {
	s.t.Helper()
	return s.startCallTo(method, "http://"+s.routePort()+path, http.NoBody, headers...)
}

func (s *stage) latestRequest() nodetest.Request {
	all := s.target.Requests()
	return all[len(all)-1]
}

func TestPortChangesOnlyItsOwnCalls(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("backend"))
		ip := s.Net.Machine("caller.test").Addr().String()
		c := s.callPort("GET", "/jobs", "X-Forwarded-For", "10.0.0.1", "Origin", "https://site.test").want(t, 200, "backend")
		if q := s.latestRequest(); q.Host != s.routePort() || q.Header.Get("X-Forwarded-For") != "10.0.0.1, "+ip {
			t.Errorf("the backend got Host %s and %v", q.Host, q.Header)
		}
		s.startViaRequest("GET", "/jobs?user_id=ip-"+ip, "").want(t, 200, c.id())

		c = s.startVia("X-Aqueduct-Forwarded", "1.2.3.4 http other.test").want(t, 200, "backend")
		if q := s.latestRequest(); q.Host != "target.test" || q.Header["X-Forwarded-For"] != nil {
			t.Errorf("under /via/, the backend got Host %s and %v", q.Host, q.Header)
		}
		if c.header.Get("Content-Security-Policy") != "sandbox" {
			t.Errorf("under /via/, the client got %v", c.header)
		}
		s.callPort("POST", "/pkg.Service/Method", "Content-Type", "application/grpc+proto").want(t, 501, "does not support gRPC")
		s.callPort("POST", "/pkg.Service/Method", "Content-Type", "application/grpc-web").want(t, 200, "backend")
	}, ownPort(node.Route{URL: "http://target.test"}))
}

func TestPortNeedsATokenUnlessItIsAnonymous(t *testing.T) {
	const token = "a-token-of-sufficient-length"
	withToken := func(c *node.Config) { c.Auth.APITokens = []string{token} }
	basic := func(password string) string {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte("ada:"+password))
	}
	play(t, func(t *testing.T, s *stage) {
		for agent, scheme := range map[string]string{"git/2.39": "Basic", "git-lfs/3.3": "Basic", "Mozilla/5.0": "Bearer"} {
			c := s.callPort("GET", "/", "User-Agent", agent, "Authorization", basic("other")).want(t, 401, "token")
			if got := c.header.Get("WWW-Authenticate"); !strings.HasPrefix(got, scheme) {
				t.Errorf("%s got the challenge %s", agent, got)
			}
		}
		s.callPort("GET", "/", "Authorization", basic(token)).want(t, 200, "")
		if got := s.latestRequest().Header.Get("Authorization"); got != "" {
			t.Errorf("the backend got the token in %s", got)
		}
		s.callPort("GET", "/", "Authorization", basic("other"), "X-Aqueduct-Token", token).want(t, 200, "")
		if got := s.latestRequest().Header.Get("Authorization"); got != basic("other") {
			t.Errorf("the backend got %q in place of its password", got)
		}
	}, ownPort(node.Route{URL: "http://target.test"}), withToken)

	play(t, func(t *testing.T, s *stage) {
		c := s.callPort("GET", "/", "X-Aqueduct-User-Id", "ada", "X-Aqueduct-Priority", "invalid").want(t, 200, "")
		user := "ip-" + s.Net.Machine("caller.test").Addr().String()
		s.startViaRequest("GET", "/jobs?user_id="+user, "", "X-Aqueduct-Token", token).want(t, 200, c.id())
		s.startVia("X-Aqueduct-Forwarded", "1.2.3.4 http other.test").want(t, 401, "token")
	}, ownPort(node.Route{URL: "http://target.test", Anonymous: true}), withToken)
}

func TestPortOfARouteWithKeysKeepsItsChecks(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.callPort("POST", "/x").want(t, 403, "only to loopback clients")
		s.fromLoopback()
		s.callPort("POST", "/x", "Sec-Fetch-Site", "cross-site").want(t, 403, "a browser")
		s.callPort("POST", "/x", "X-Forwarded-For", "10.0.0.1").want(t, 403, "of a proxy")
		s.startViaRequest("POST", "/via/back/x", "").want(t, 403, "the node's own requests")
		s.callPort("POST", "/x").want(t, 200, "")
		if q := s.latestRequest(); q.Host != "target.test" || q.Header.Get("Authorization") != "Bearer "+plantedKey {
			t.Errorf("the backend got Host %s and %v", q.Host, q.Header)
		}
	}, keyedRoute(), portOnRoute, func(c *node.Config) { c.Routes["back"] = node.Route{URL: "http://one.test:3000"} })
}

func TestReloadOpensMovesAndClosesPorts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	file := func(listen string) string {
		return `routes: {api: {url: "http://target.test", listen: "` + listen + `"}}`
	}
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("late").Late(time.Second))
		s.loadYAML(path, file("127.0.0.1:3000"))
		inFlight := s.callPort("GET", "/")
		s.loadYAML(path, file(":3000"))
		inFlight.want(t, 200, "late")

		busy, _ := s.node.Machine.Process().Listen(t.Context(), "tcp", ":3001")
		defer busy.Close()
		_ = os.WriteFile(path, []byte(file(":3001")), 0o600)
		if err := s.node.ReloadFile(); err == nil || !strings.Contains(err.Error(), "routes.api.listen is :3001") {
			t.Errorf("a reload to a busy port: got %v", err)
		}
		s.callPort("GET", "/").want(t, 200, "late")

		s.loadYAML(path, file(""))
		if c := s.callPort("GET", "/").wait(); c.err == nil {
			t.Errorf("the closed port responded with %d", c.status)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestWellKnownPathOfARouteReachesTheBackendsRoot(t *testing.T) {
	const path = "/.well-known/oauth-protected-resource/via/api/mcp"
	for _, edit := range []func(*node.Config){route(0), pooledRoute} {
		play(t, func(t *testing.T, s *stage) {
			s.startViaRequest("GET", path, "").want(t, 200, "")
			if !slices.ContainsFunc(s.target.Requests(), func(q nodetest.Request) bool { return q.Path == path }) {
				t.Errorf("the backend got %s", s.latestRequest().Path)
			}
			s.startViaRequest("GET", "/.well-known/x/via/api/../../../../secret", "").want(t, 400, "..")
			s.startViaRequest("GET", "/.well-known/x/via/other", "").want(t, 404, "")
		}, edit)
	}
}

func TestStripeGetsTheRepeatsThatItsSDKRetries(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		stripe := s.Target("api.stripe.com")
		for i, tt := range []struct {
			first nodetest.Reply
			want  int
		}{
			{nodetest.Reset(), 200},
			{nodetest.Status(502), 200},
			{nodetest.Status(409), 200},
			{nodetest.Status(400).With("Stripe-Should-Retry", "true"), 200},
			{nodetest.Status(500).With("Stripe-Should-Retry", "false"), 500},
			{nodetest.Status(402), 402},
			{nodetest.Status(201), 201},
		} {
			stripe.Reply(tt.first, nodetest.Status(200))
			s.startVia("Idempotency-Key", fmt.Sprint(i)).wait()
			s.startVia("Idempotency-Key", fmt.Sprint(i)).want(t, tt.want, "")
			all := stripe.Requests()
			if q := all[len(all)-1]; q.Header.Get("Idempotency-Key") != fmt.Sprint(i) || string(q.Body) != "question" {
				t.Errorf("case %d: Stripe got %v and %q", i, q.Header, q.Body)
			}
		}
	}, func(c *node.Config) { c.Routes = map[string]node.Route{"api": {URL: "http://api.stripe.com"}} })
}

func TestBusyDiskRejectsOnlyCallsThatMustSurviveACrash(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.node.Disk.Stick(true)
		defer s.node.Disk.Stick(false)
		s.startVia().want(t, 200, "")
		time.Sleep(5 * time.Second)
		s.startVia("Idempotency-Key", "k").want(t, 429, "sync_lag")
		if c := s.startVia().want(t, 200, ""); c.took > time.Second {
			t.Errorf("the call took %v", c.took)
		}
	}, ownPort(node.Route{URL: "http://target.test"}))
}
