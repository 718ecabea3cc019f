package models_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// checkLinks checks that the links of a live, a streamed and a stored response lead to the stage's node.
func checkLinks(t *testing.T, s *fixture.Stage) {
	t.Helper()
	const link = `<http://target.test/v1/items?page=2>; rel="next"`
	whole := nodetest.Text(link).With("Link", link).With("Location", "/v1/items/3")
	s.Target.Reply(whole, whole.Trickle(time.Millisecond))
	for _, key := range []string{"first", "second", "first"} {
		c := s.StartVia("Idempotency-Key", key).Want(t, 200, link)
		if c.Header.Get("Link") != "<"+s.Node.URL()+`/via/api/items?page=2>; rel="next"` || c.Header.Get("Location") != "/via/api/items/3" {
			t.Errorf("%s: got %v", key, c.Header)
		}
	}
	if c := s.StartVia("Prefer", "respond-async").Want(t, 202, ""); c.Header.Get("Location") != "/jobs/"+c.ID() {
		t.Errorf("the node's own Location is %s", c.Header.Get("Location"))
	}
}

func TestViaKeepsTheClientOnTheRoute(t *testing.T) { fixture.Play(t, checkLinks, fixture.Route(0)) }

func TestViaLinksLeadToTheNodeThatTheClientUsed(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.EnterBesideOwner()
		checkLinks(t, r.Stage)
	}, fixture.Route(0))
}

func TestViaForwardsABodyOf32MB(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner, body := r.EnterBesideOwner(), strings.Repeat("x", 32<<20+1)
		r.StartViaRequest("POST", "/via/api", body).Want(t, 413, "33554432 bytes; set max_body")
		c := r.StartViaRequest("POST", "/via/api", body[1:]).Want(t, 200, "")
		if got := r.Target.Requests()[1].Body; string(got) != body[1:] || c.Header.Get("X-Aquifer-Cluster-Owner") != owner.Name {
			t.Errorf("the target got %d bytes from %s", len(got), c.Header.Get("X-Aquifer-Cluster-Owner"))
		}
	}, fixture.Route(0))
}

func TestViaIsServedLocallyIfTheOwnerTakesSmallerBodies(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		owner.Stop()
		owner.Configure(func(c *node.Config) { c.MaxBodyBytes = 1000 })
		owner.Start()
		time.Sleep(time.Minute)
		r.StartViaRequest("POST", "/via/api", strings.Repeat("x", 2000)).Want(t, 200, "")
	}, fixture.Route(0))
}

// A client such as Python's urllib sends the whole body before it reads the response.
func TestViaReadsTheBodyThatItRejects(t *testing.T) {
	const apiToken = "a-token-of-thirty-two-characters"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, c := range []struct {
			path, token string
			status      int
		}{{"/via/api", apiToken, 413}, {"/via/other", apiToken, 404}, {"/via/api", "wrong", 401}} {
			body := strings.NewReader(strings.Repeat("x", 2<<20))
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.Node.URL()+c.path, body)
			req.Header.Set("X-Aqueduct-Token", c.token)
			resp, err := s.Transport("caller.test").RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			if _ = resp.Body.Close(); resp.StatusCode != c.status || body.Len() > 0 {
				t.Errorf("got %d with %d bytes unsent, want %d", resp.StatusCode, body.Len(), c.status)
			}
		}
	}, fixture.Route(0), func(c *node.Config) { c.MaxBodyBytes, c.Auth.APITokens = 100, []string{apiToken} })
}
