package web_test

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func portOnRoute(c *node.Config) { fixture.OwnPort(c.Routes["api"])(c) }

func latestRequest(s *fixture.Stage) nodetest.Request {
	all := s.Target.Requests()
	return all[len(all)-1]
}

func TestPortChangesOnlyItsOwnCalls(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("backend"))
		ip := s.Net.Machine("caller.test").Addr().String()
		c := s.CallPort("GET", "/jobs", "X-Forwarded-For", "10.0.0.1", "Origin", "https://site.test").Want(t, 200, "backend")
		if q := latestRequest(s); q.Host != s.RoutePort() || q.Header.Get("X-Forwarded-For") != "10.0.0.1, "+ip {
			t.Errorf("the backend got Host %s and %v", q.Host, q.Header)
		}
		s.StartViaRequest("GET", "/jobs?user_id=ip-"+ip, "").Want(t, 200, c.ID())

		c = s.StartVia("X-Aqueduct-Forwarded", "1.2.3.4 http other.test").Want(t, 200, "backend")
		if q := latestRequest(s); q.Host != "target.test" || q.Header["X-Forwarded-For"] != nil {
			t.Errorf("under /via/, the backend got Host %s and %v", q.Host, q.Header)
		}
		if c.Header.Get("Content-Security-Policy") != "sandbox" {
			t.Errorf("under /via/, the client got %v", c.Header)
		}
		s.CallPort("POST", "/pkg.Service/Method", "Content-Type", "application/grpc+proto").Want(t, 501, "does not support gRPC")
		s.CallPort("POST", "/pkg.Service/Method", "Content-Type", "application/grpc-web").Want(t, 200, "backend")
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}))
}

func TestPortNeedsATokenUnlessItIsAnonymous(t *testing.T) {
	const token = "a-token-of-sufficient-length"
	withToken := func(c *node.Config) { c.Auth.APITokens = []string{token} }
	basic := func(password string) string {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte("ada:"+password))
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for agent, scheme := range map[string]string{"git/2.39": "Basic", "git-lfs/3.3": "Basic", "Mozilla/5.0": "Bearer"} {
			c := s.CallPort("GET", "/", "User-Agent", agent, "Authorization", basic("other")).Want(t, 401, "token")
			if got := c.Header.Get("WWW-Authenticate"); !strings.HasPrefix(got, scheme) {
				t.Errorf("%s got the challenge %s", agent, got)
			}
		}
		s.CallPort("GET", "/", "Authorization", basic(token)).Want(t, 200, "")
		if got := latestRequest(s).Header.Get("Authorization"); got != "" {
			t.Errorf("the backend got the token in %s", got)
		}
		s.CallPort("GET", "/", "Authorization", basic("other"), "X-Aqueduct-Token", token).Want(t, 200, "")
		if got := latestRequest(s).Header.Get("Authorization"); got != basic("other") {
			t.Errorf("the backend got %q in place of its password", got)
		}
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}), withToken)

	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		c := s.CallPort("GET", "/", "X-Aqueduct-User-Id", "ada", "X-Aqueduct-Priority", "invalid").Want(t, 200, "")
		user := "ip-" + s.Net.Machine("caller.test").Addr().String()
		s.StartViaRequest("GET", "/jobs?user_id="+user, "", "X-Aqueduct-Token", token).Want(t, 200, c.ID())
		s.StartVia("X-Aqueduct-Forwarded", "1.2.3.4 http other.test").Want(t, 401, "token")
	}, fixture.OwnPort(node.Route{URL: "http://target.test", Anonymous: true}), withToken)
}

func TestPortOfARouteWithKeysKeepsItsChecks(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.CallPort("POST", "/x").Want(t, 403, "only to loopback clients")
		s.FromLoopback()
		s.CallPort("POST", "/x", "Sec-Fetch-Site", "cross-site").Want(t, 403, "a browser")
		s.CallPort("POST", "/x", "X-Forwarded-For", "10.0.0.1").Want(t, 403, "of a proxy")
		s.StartViaRequest("POST", "/via/back/x", "").Want(t, 403, "the node's own requests")
		s.CallPort("POST", "/x").Want(t, 200, "")
		if q := latestRequest(s); q.Host != "target.test" || q.Header.Get("Authorization") != "Bearer "+fixture.PlantedKey {
			t.Errorf("the backend got Host %s and %v", q.Host, q.Header)
		}
	}, fixture.KeyedRoute(), portOnRoute, func(c *node.Config) { c.Routes["back"] = node.Route{URL: "http://one.test:3000"} })
}

func TestReloadOpensMovesAndClosesPorts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	file := func(listen string) string {
		return `routes: {api: {url: "http://target.test", listen: "` + listen + `"}}`
	}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("late").Late(time.Second))
		s.LoadYAML(path, file("127.0.0.1:3000"))
		inFlight := s.CallPort("GET", "/")
		s.LoadYAML(path, file(":3000"))
		inFlight.Want(t, 200, "late")

		busy, _ := s.Node.Machine.Process().Listen(t.Context(), "tcp", ":3001")
		defer busy.Close()
		_ = os.WriteFile(path, []byte(file(":3001")), 0o600)
		if err := s.Node.ReloadFile(); err == nil || !strings.Contains(err.Error(), "routes.api.listen is :3001") {
			t.Errorf("a reload to a busy port: got %v", err)
		}
		s.CallPort("GET", "/").Want(t, 200, "late")

		s.LoadYAML(path, file(""))
		if c := s.CallPort("GET", "/").Wait(); c.Err == nil {
			t.Errorf("the closed port responded with %d", c.Status)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestWellKnownPathOfARouteReachesTheBackendsRoot(t *testing.T) {
	const path = "/.well-known/oauth-protected-resource/via/api/mcp"
	for _, edit := range []func(*node.Config){fixture.Route(0), fixture.PooledRoute} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.StartViaRequest("GET", path, "").Want(t, 200, "")
			if !slices.ContainsFunc(s.Target.Requests(), func(q nodetest.Request) bool { return q.Path == path }) {
				t.Errorf("the backend got %s", latestRequest(s).Path)
			}
			s.StartViaRequest("GET", "/.well-known/x/via/api/../../../../secret", "").Want(t, 400, "..")
			s.StartViaRequest("GET", "/.well-known/x/via/other", "").Want(t, 404, "")
		}, edit)
	}
}

func TestStripeGetsTheRepeatsThatItsSDKRetries(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		stripe := s.Fleet.Target("api.stripe.com")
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
			s.StartVia("Idempotency-Key", fmt.Sprint(i)).Wait()
			s.StartVia("Idempotency-Key", fmt.Sprint(i)).Want(t, tt.want, "")
			all := stripe.Requests()
			if q := all[len(all)-1]; q.Header.Get("Idempotency-Key") != fmt.Sprint(i) || string(q.Body) != "question" {
				t.Errorf("case %d: Stripe got %v and %q", i, q.Header, q.Body)
			}
		}
	}, func(c *node.Config) { c.Routes = map[string]node.Route{"api": {URL: "http://api.stripe.com"}} })
}

func TestBusyDiskRejectsOnlyCallsThatMustSurviveACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Disk.Stick(true)
		defer s.Node.Disk.Stick(false)
		s.StartVia().Want(t, 200, "")
		time.Sleep(5 * time.Second)
		s.StartVia("Idempotency-Key", "k").Want(t, 429, "sync_lag")
		if c := s.StartVia().Want(t, 200, ""); c.Took > time.Second {
			t.Errorf("the call took %v", c.Took)
		}
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}))
}
