package web_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func behindProxies(list string) func(*node.Config) {
	return func(c *node.Config) {
		r := c.Routes["api"]
		r.TrustedProxies, r.Anonymous, r.UserHeader = list, true, "remote-user"
		fixture.OwnPort(r)(c)
	}
}

// checkProxiedUsers checks the users that a trusted proxy's calls have at the node that serves them.
func checkProxiedUsers(s *fixture.Stage, server *nodetest.Node) {
	for user, headers := range map[string][]string{
		"ip-2001:db8::": {"X-Forwarded-For", "2001:db9::1, 2001:db8::1", "X-Aqueduct-User-Id", "eve"},
		"ada":           {"X-Forwarded-For", "2001:db8::1", "Remote-User", "ada", "Authorization", "Bearer x"},
	} {
		s.CallPort("POST", "/", headers...).Want(s.T, 200, "")
		s.StartCallTo("GET", server.URL()+"/jobs?user_id="+user, nil).Want(s.T, 200, `"job_id"`)
	}
}

func TestTrustedProxyNamesTheUser(t *testing.T) {
	route, trust := fixture.OwnPort(node.Route{URLs: "http://target.test", MaxConcurrent: 2}), behindProxies("0.0.0.0/0")
	t.Run("one node", func(t *testing.T) {
		fixture.Play(t, func(_ *testing.T, s *fixture.Stage) { checkProxiedUsers(s, s.Node) }, route, trust)
	})
	t.Run("at the owner", func(t *testing.T) {
		fixture.RunCluster(t, "static", 2, func(_ *testing.T, r *fixture.Cluster) { checkProxiedUsers(r.Stage, r.EnterBesideOwner()) }, route, trust)
	})
	t.Run("in another region", func(t *testing.T) {
		fixture.PlaySpill(t, []string{"ord", "iad"}, func(_ *testing.T, s *fixture.SpillFleet) {
			s.GPUs["ord"].Stop()
			checkProxiedUsers(s.Stage, s.Nodes["iad"])
		}, trust)
	})
}

func TestOnlyATrustedProxyStatesTheOriginAndTheUser(t *testing.T) {
	stated := []string{"X-Forwarded-Host", "site.test", "X-Forwarded-Proto", "https", "Remote-User", "ada"}
	for name, tt := range map[string]struct{ trusted, url, want string }{
		"listed":          {"0.0.0.0/0", "http://one.test:3000/", "https://site.test ada"},
		"without a list":  {"", "http://one.test:3000/", "https://site.test "},
		"unlisted":        {"192.0.2.1", "http://one.test:3000/", "http://one.test:3000 "},
		"the node itself": {"0.0.0.0/0", "http://one.test/via/back/", "http://one.test:3000 "},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.StartCallTo("GET", tt.url, nil, stated...).Want(t, 200, "")
				h := latestRequest(s).Header
				if got := h.Get("X-Forwarded-Proto") + "://" + h.Get("X-Forwarded-Host") + " " + h.Get("Remote-User"); got != tt.want {
					t.Errorf("the backend got %q, want %q", got, tt.want)
				}
			}, fixture.OwnPort(node.Route{URL: "http://target.test"}), behindProxies(tt.trusted), func(c *node.Config) {
				c.Routes["back"] = node.Route{URL: "http://one.test:3000"}
			})
		})
	}
}

func TestProxyNeverPassesForALoopbackClient(t *testing.T) {
	for _, trusted := range []string{"0.0.0.0/0", "none"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.CallPort("POST", "/x", "X-Forwarded-For", "127.0.0.1").Want(t, 403, "the request came from")
			s.FromLoopback()
			s.CallPort("POST", "/x", "X-Forwarded-Proto", "https").Want(t, 403, "of a proxy")
		}, fixture.KeyedRoute(), func(c *node.Config) {
			r := c.Routes["api"]
			r.TrustedProxies = trusted
			fixture.OwnPort(r)(c)
		})
	}
}
