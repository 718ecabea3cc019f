package fleet_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	ws "github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// wantNoToken fails the test if anything in seen contains the token.
func wantNoToken(t *testing.T, seen ...any) {
	t.Helper()
	if text := fmt.Sprintf("%+v", seen); strings.Contains(text, fixture.APIToken) {
		t.Errorf("the token appears in %s", text)
	}
}

func TestTokensWorkThroughForwardsAndHandoff(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		entry, owner := r.Nodes[0], r.Nodes[1]
		entry.Client().Token, owner.Client().Token = fixture.APIToken, fixture.APIToken
		tenant := fixture.User(r.TenantOf(owner))
		settledAt(r, entry, r.SubmitAt(entry, r.Submission(tenant)))

		r.Target.Reply(nodetest.Status(429).With("Retry-After", "600"), nodetest.Text("done"))
		id := r.SubmitAt(entry, r.Submission(tenant))
		time.Sleep(time.Second)
		owner.KeepsWork = true // the gauges still count a retry that was handed off
		owner.Stop()
		if j := settledAt(r, entry, id); j.Status != "completed" {
			t.Errorf("the job that was handed off is %s", j.Status)
		}
		wantNoToken(t, r.Get(id), r.Target.Requests(), r.Receiver.Requests(), entry.Log(), owner.Log())
	}, fixture.RequiresToken)
}

func TestUnsignedPeerHeadersDoNotReplaceAToken(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		headers := map[string]string{"X-Aquifer-Cluster-Forwarded": "true", "X-Aquifer-Peer": "node-1"}
		if status, _, body := r.Send("GET", "/targets", nil, headers); status != http.StatusUnauthorized {
			t.Errorf("got %d %s", status, body)
		}
		if got := r.Node.Gauge("aquifer_auth_rejected_total"); got != 1 {
			t.Errorf("%v requests were counted as rejected", got)
		}
	}, fixture.RequiresToken)
}

func TestTokensCanBeTurnedOnInARollingRestart(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes {
			n.Client().Token = fixture.APIToken
		}
		for _, id := range roll(r, fixture.RequiresToken) {
			settledAt(r, r.Node, id)
		}
		if status, _, body := r.Send("GET", "/targets", nil, nil); status != http.StatusUnauthorized {
			t.Errorf("got %d %s", status, body)
		}
	})
}

func TestTokensWorkThroughRegionHops(t *testing.T) {
	fixture.InRegions(t, fixture.ThreeRegions(), fixture.RequiresToken, func(t *testing.T, g *fixture.Regional) {
		g.Respond(nodetest.Status(503), "ord")
		g.Want(g.Proxy("ord", "POST", fixture.KeyForAMS), 401, "", "a token is required")
		g.Want(g.Send("POST", "ord", "/proxy", g.Job("POST", fixture.KeyForAMS, nil), "Authorization", "Bearer "+fixture.APIToken), 200, "ams", "ams")
		wantNoToken(t, g.Target.Requests())
	})
}

func TestWebSocketTokenStaysAtTheEntryNode(t *testing.T) {
	encoded := base64.RawURLEncoding.EncodeToString([]byte(fixture.APIToken))
	for name, withToken := range map[string]func(*ws.DialOptions){
		"header": fixture.WSHeader(protocol.HeaderToken, fixture.APIToken),
		"subprotocol": func(o *ws.DialOptions) {
			o.Subprotocols = append(o.Subprotocols, protocol.TokenSubprotocolPrefix+encoded)
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
				s := fixture.NewWSStage(t, r.Fleet)
				s.Rejected(r.Node.URL(), "session_id=s", 401, "belongs to the backend", fixture.WSHeader("Authorization", "Bearer "+fixture.APIToken))
				for _, n := range r.Nodes { // one node owns the session, and the other bridges to the owner
					client, backend := s.Open(n.URL(), "session_id=s", withToken, fixture.WSHeader("Authorization", "Bearer sk-1"))
					if got := fmt.Sprint(backend.Header); !strings.Contains(got, "Bearer sk-1") || strings.Contains(got, encoded) {
						t.Errorf("the backend got %s", got)
					}
					wantNoToken(t, backend.Header)
					_ = client.Conn.Close(ws.StatusNormalClosure, "")
				}
			}, fixture.RequiresToken)
		})
	}
}

func TestNamedRouteKeepsTheTokenFromItsBackend(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		if status, _, body := r.Send("GET", "/via/api/a//b", nil, map[string]string{"Authorization": "Bearer " + fixture.APIToken}); status != 401 {
			t.Errorf("with the token in Authorization: %d %s", status, body)
		}
		for i, n := range r.Nodes { // one node owns the API key, and the other forwards to the owner
			r.Node = n
			status, _, body := r.Send("GET", "/via/api/a//b", nil, map[string]string{"Authorization": "Bearer sk-1", "X-Aqueduct-Token": fixture.APIToken})
			if got := r.Target.Requests(); status != 200 || len(got) != i+1 || got[i].Header.Get("Authorization") != "Bearer sk-1" {
				t.Errorf("at %s: %d %s; the target got %+v", n.Name, status, body, got)
			}
		}
		wantNoToken(t, r.Target.Requests(), r.Nodes[0].Log(), r.Nodes[1].Log())
	}, fixture.RequiresToken, fixture.Route(time.Minute))
}
