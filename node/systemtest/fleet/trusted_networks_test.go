package fleet_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func trusts(networks ...string) func(*node.Config) {
	return func(c *node.Config) { c.Auth.TrustedNetworks = networks }
}

func TestRejectedSubmissionLooksLikeADrainAndNamesTheRemedies(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Net.MachineAt("caller.test", "192.168.1.9")
		status, header, body := s.Send(http.MethodPost, "/jobs", strings.NewReader(fixture.CallOf(s.Submission())), nil)
		if status != http.StatusServiceUnavailable || header.Get("X-Aqueduct-Node-State") != "draining" {
			t.Errorf("got %d with %v", status, header)
		}
		for _, want := range []string{"192.168.1.9", "AQUIFER_TRUSTED_NETWORKS", "AQUIFER_API_TOKENS"} {
			if !strings.Contains(body, want) {
				t.Errorf("%s lacks %s", body, want)
			}
		}
		if s.Node.Gauge("aquifer_auth_rejected_total") != 1 || fixture.Logged(s.Node, "192.168.1.9") != 1 {
			t.Errorf("the rejection is not counted or logged: %q", s.Node.Log())
		}
	}, trusts())
}

func TestProxyOnLoopbackDoesNotOpenANodeWithoutSettings(t *testing.T) {
	for _, c := range []struct {
		header, value string
		networks      []string
		want          int
	}{
		{"X-Forwarded-For", "198.51.100.7", nil, http.StatusForbidden},
		{"X-Forwarded-For", "127.0.0.1, 192.168.1.9, ::1", nil, http.StatusForbidden},
		{"X-Real-Ip", "2001:db8::1", nil, http.StatusForbidden},
		{"Forwarded", `proto=https;For="[2001:db8::1]:4711"`, nil, http.StatusForbidden},
		{"Forwarded", "for=127.0.0.1;by=10.0.0.1;host=10.0.0.1", nil, http.StatusOK},
		{"X-Forwarded-For", "::ffff:127.0.0.1, unknown", nil, http.StatusOK},
		{"X-Forwarded-For", "198.51.100.7", []string{"loopback"}, http.StatusOK},
	} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.FromLoopback()
			for path, want := range map[string]int{"/jobs": c.want, "/ready": http.StatusOK} {
				status, _, body := s.Send(http.MethodGet, path, nil, map[string]string{c.header: c.value})
				if status != want || want != http.StatusOK && !strings.Contains(body, "AQUIFER_TRUSTED_NETWORKS=loopback") {
					t.Errorf("%s with %+v: got %d %s", path, c, status, body)
				}
			}
		}, trusts(c.networks...))
	}
}

func TestRoutePortServesAnyNetwork(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.CallPort(http.MethodGet, "/").Want(t, http.StatusOK, "")
		s.StartViaRequest(http.MethodGet, "/via/api/", "").Want(t, http.StatusForbidden, "AQUIFER_TRUSTED_NETWORKS")
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}), trusts())
}

func TestSignedPeersNeedNoTrustedNetwork(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Net.MachineAt("app.test", "10.0.0.1")
		app := r.Client(r.Nodes[0], "app.test")
		for i := range 10 { // some belong to the other member
			if _, err := app.Submit(t.Context(), r.Submission(fixture.User(strings.Repeat("u", i+1)))); err != nil {
				t.Fatal(err)
			}
		}
		r.Until(time.Minute, "all jobs have run", func() bool { return r.Calls() == 10 })
		if r.Owners()[""]["node-1"] == 0 {
			t.Errorf("the second member has not accepted the forwarded jobs: %v", r.Owners())
		}
	}, trusts("private"))
}

func TestHealthHidesTheMembersFromAUserToken(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, token := range []string{"", fixture.AdasToken} {
			status, _, body := r.Send(http.MethodGet, "/health", nil, map[string]string{"X-Aqueduct-Token": token})
			if status != http.StatusOK || strings.Contains(body, "node-") || !strings.Contains(body, `"members":2`) {
				t.Errorf("the token %q got %d %s", token, status, body)
			}
		}
	}, fixture.WithUserTokens, trusts())
}

func TestStoreThatHadTokensStartsWithoutThemOnlyOnPurpose(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after []string
		want          string
	}{
		{"no list", nil, nil, "set AQUIFER_TRUSTED_NETWORKS"},
		{"a new list", nil, []string{"loopback"}, ""},
		{"a scraper's list", []string{"private", "loopback"}, []string{"loopback", "Private"}, "change AQUIFER_TRUSTED_NETWORKS"},
		{"another spelling", []string{"10.9.0.50"}, []string{"10.9.0.50/32"}, "change AQUIFER_TRUSTED_NETWORKS"},
		{"a dropped list", []string{"private"}, nil, "set AQUIFER_TRUSTED_NETWORKS"},
		{"a changed list", []string{"private"}, []string{"private", "127.0.0.1"}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				n := f.Node("node", fixture.RequiresToken, trusts(c.before...))
				n.Stop()
				n.Configure(func(cfg *node.Config) { cfg.Auth = node.AuthConfig{TrustedNetworks: c.after} })
				for range 2 { // a refused start must not change the record
					err := n.TryStart()
					if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
						t.Fatalf("got %v, want %q", err, c.want)
					}
					if err == nil {
						n.Stop()
					}
				}
				n.Configure(fixture.RequiresToken)
				n.Start()
			})
		})
	}
}

func TestMemberWithoutTokensIsAFault(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		for _, n := range r.Nodes[:2] {
			n.Stop()
			n.Configure(fixture.RequiresToken)
			n.Start()
		}
		time.Sleep(time.Minute)
		health, err := r.Nodes[2].Client().FleetHealth(t.Context())
		if err != nil || len(health.Faults) != 1 || !strings.HasPrefix(health.Faults[0], "No tokens are set on node-2,") {
			t.Errorf("got the faults %q, error %v", health.Faults, err)
		}
	})
}

func TestGossipWithoutAKeyAdmitsOnlyTrustedNetworks(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Net.MachineAt("guest.test", "192.168.1.9")
		guest := r.NewNode("guest")
		r.Enroll(guest, "guest")
		guest.Start()
		time.Sleep(2 * time.Minute)
		members := func(n *nodetest.Node) *client.Cluster {
			h, err := n.Client().Health(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return h.Cluster
		}
		if own, theirs := members(r.Node), members(guest); own.Members != 2 || theirs.Members != 1 {
			t.Errorf("a member sees %+v, and the guest %+v", own.Nodes, theirs.Nodes)
		}
		if err := guest.Client().Ready(t.Context()); err == nil || !strings.Contains(err.Error(), "not in its AQUIFER_TRUSTED_NETWORKS") {
			t.Errorf("the guest must not form a second cluster, got %v", err)
		}
		if fixture.Logged(r.Node, "not in a trusted network: 192.168.1.9") == 0 {
			t.Errorf("the log does not name the guest: %q", r.Node.Log())
		}
	}, trusts("20.0.0.0/8"))
}

func TestGossipIgnoresANodeThatOnlyAnotherMemberTrusts(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Nodes[1].Stop()
		r.Nodes[1].Configure(trusts("20.0.0.0/8", "private"))
		r.Nodes[1].Start()
		r.Net.MachineAt("guest.test", "192.168.1.9")
		guest := r.NewNode("guest")
		r.Enroll(guest, "guest")
		guest.Start()
		time.Sleep(2 * time.Minute)
		if fixture.Logged(r.Nodes[1], "member=guest") == 0 || fixture.Logged(r.Nodes[0], "member=guest") != 0 {
			t.Errorf("only the second member should have admitted the guest:\n%q\n%q", r.Nodes[0].Log(), r.Nodes[1].Log())
		}
	}, trusts("20.0.0.0/8"))
}
