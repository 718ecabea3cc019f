package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// withOpenRoute leaves the backend's private address as its only protection.
func withOpenRoute(c *node.Config) {
	c.Routes["api"] = node.Route{URLs: "http://gpu.test", MaxConcurrent: 4, Listen: ":3000", LocalBatches: true}
}

func allowPrivate(c *node.Config) { c.EgressAllow = []string{"10.0.0.0/8"} }

func TestUserTokenReachesAPrivateAddressOnlyThroughARoute(t *testing.T) {
	for _, way := range waysIn {
		t.Run(way.name, func(t *testing.T) {
			playTeam(t, func(t *testing.T, s *teamStage) {
				s.send("app", "/proxy", s.job(toAlias, "")).Want(t, http.StatusOK, "resp_1") // leaves an idle connection
				way.start(s, "bob", teamCall)
				time.Sleep(5 * time.Second)
				viaRoute := way.allowed != "app"
				if reached := s.executed.Load() > 1; reached != viaRoute {
					t.Errorf("Bob has reached the backend: %t, want %t", reached, viaRoute)
				}
			}, withOpenRoute)
			playTeam(t, func(t *testing.T, s *teamStage) {
				way.start(s, "bob", teamCall)
				s.Until(5*time.Second, "Bob's request to an allowed address", func() bool { return s.executed.Load() > 0 })
			}, withOpenRoute, allowPrivate)
		})
	}
}

func TestExplicitEgressAnyLetsUsersReachPrivateAddresses(t *testing.T) {
	for setting, want := range map[string]string{"AQUIFER_LOG=text": "AQUIFER_EGRESS_ALLOW", "AQUIFER_EGRESS=any": "resp_1"} {
		playTeam(t, func(t *testing.T, s *teamStage) {
			s.send("bob", "/proxy", s.job(toAlias, "")).Want(t, http.StatusOK, want)
		}, func(c *node.Config) {
			fromEnv, _, err := node.FromEnv([]string{setting, "AQUIFER_LISTEN=" + c.Listen, "DB_PATH=" + c.DBPath}, "node")
			if err != nil {
				t.Fatal(err)
			}
			fromEnv.Auth = c.Auth
			*c = fromEnv
		})
	}
}

func TestUserTokenReachesTheOperatorsPoolButNotWhereThatRedirects(t *testing.T) {
	playTeam(t, func(t *testing.T, s *teamStage) {
		s.Net.MachineAt("member.test", "10.0.0.8")
		member := s.Fleet.Target("member.test")
		member.Answer(func(nodetest.Request) nodetest.Reply { return nodetest.Status(307).With("Location", aliasURL) })
		s.send("bob", "/jobs", s.job(`"pool_id":"api"`, "")).Want(t, http.StatusCreated, "")
		s.Node.WaitIdle()
		s.As("bob", "GET", "/jobs", "").Want(t, http.StatusOK, "alias.test")
		if s.executed.Load() > 0 {
			t.Error("Bob has followed the redirect")
		}
	}, func(c *node.Config) {
		c.Routes["api"] = node.Route{Backends: []node.Backend{{URL: "http://member.test", MaxConcurrent: 1}}}
	})
}

func TestUserTokenReachesTheDefaultWebSocketBackend(t *testing.T) {
	playTeam(t, func(t *testing.T, s *teamStage) {
		s.dial("bob", "/websocket?session_id=s", fixture.Offer("aqueduct.v1"))
		s.Until(5*time.Second, "Bob's handshake", func() bool { return s.executed.Load() > 0 })
	}, withOpenRoute, func(c *node.Config) { c.WebSocket.DefaultUpstream = "ws://gpu.test/v1/responses" })
}
