package nodetest_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// checkLinks checks that the links of a live, a streamed and a stored response lead to the stage's node.
func checkLinks(t *testing.T, s *stage) {
	t.Helper()
	const link = `<http://target.test/v1/items?page=2>; rel="next"`
	whole := nodetest.Text(link).With("Link", link).With("Location", "/v1/items/3")
	s.target.Reply(whole, whole.Trickle(time.Millisecond))
	for _, key := range []string{"first", "second", "first"} {
		c := s.startVia("Idempotency-Key", key).want(t, 200, link)
		if c.header.Get("Link") != "<"+s.node.URL()+`/via/api/items?page=2>; rel="next"` || c.header.Get("Location") != "/via/api/items/3" {
			t.Errorf("%s: got %v", key, c.header)
		}
	}
	if c := s.startVia("Prefer", "respond-async").want(t, 202, ""); c.header.Get("Location") != "/jobs/"+c.id() {
		t.Errorf("the node's own Location is %s", c.header.Get("Location"))
	}
}

func TestViaKeepsTheClientOnTheRoute(t *testing.T) { play(t, checkLinks, route(0)) }

func TestViaLinksLeadToTheNodeThatTheClientUsed(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.enterBesideOwner()
		checkLinks(t, r.stage)
	}, route(0))
}

func TestViaForwardsABodyOf32MB(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner, body := r.enterBesideOwner(), strings.Repeat("x", 32<<20+1)
		r.startViaRequest("POST", "/via/api", body).want(t, 413, "33554432 bytes; set max_body")
		c := r.startViaRequest("POST", "/via/api", body[1:]).want(t, 200, "")
		if got := r.target.Requests()[1].Body; string(got) != body[1:] || c.header.Get("X-Aquifer-Cluster-Owner") != owner.Name {
			t.Errorf("the target got %d bytes from %s", len(got), c.header.Get("X-Aquifer-Cluster-Owner"))
		}
	}, route(0))
}

func TestViaIsServedLocallyIfTheOwnerTakesSmallerBodies(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		owner.Stop()
		owner.Configure(func(c *node.Config) { c.MaxBodyBytes = 1000 })
		owner.Start()
		time.Sleep(time.Minute)
		r.startViaRequest("POST", "/via/api", strings.Repeat("x", 2000)).want(t, 200, "")
	}, route(0))
}

// A client such as Python's urllib sends the whole body before it reads the response.
func TestViaReadsTheBodyThatItRejects(t *testing.T) {
	const apiToken = "a-token-of-thirty-two-characters"
	play(t, func(t *testing.T, s *stage) {
		for _, c := range []struct {
			path, token string
			status      int
		}{{"/via/api", apiToken, 413}, {"/via/other", apiToken, 404}, {"/via/api", "wrong", 401}} {
			body := strings.NewReader(strings.Repeat("x", 2<<20))
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.node.URL()+c.path, body)
			req.Header.Set("X-Aqueduct-Token", c.token)
			resp, err := s.Transport("caller.test").RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			if _ = resp.Body.Close(); resp.StatusCode != c.status || body.Len() > 0 {
				t.Errorf("got %d with %d bytes unsent, want %d", resp.StatusCode, body.Len(), c.status)
			}
		}
	}, route(0), func(c *node.Config) { c.MaxBodyBytes, c.Auth.APITokens = 100, []string{apiToken} })
}
