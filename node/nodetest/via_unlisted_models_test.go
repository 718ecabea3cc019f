package nodetest_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

// playNameIgnoringServers runs a test for each server that responds with 200 to any model name. small is such a server.
func playNameIgnoringServers(t *testing.T, test func(t *testing.T, s *stage, small modelBehaviour)) {
	for name, b := range map[string]modelBehaviour{
		"llama.cpp":           {owner: "llamacpp", listed: []string{"small"}},
		"unnamed llama.cpp":   {owner: "llamacpp", listed: []string{"small.gguf"}},
		"SGLang":              {owner: "sglang", listed: []string{"small"}},
		"SGLang with adapter": {owner: "sglang", listed: []string{"small", "adapter"}},
		"TGI":                 {owner: "org/small", listed: []string{"org/small"}},
		"unknown server":      {owner: "somebody", listed: []string{"small", "tiny"}},
	} {
		b.llama = true
		t.Run(name, func(t *testing.T) { play(t, func(t *testing.T, s *stage) { test(t, s, b) }) })
	}
}

func TestCallWaitsForTheStartingServerOfItsModel(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *stage, small modelBehaviour) {
		s.listingServer("a.test", small)
		large := s.listingServer("b.test", llamaWith("large"))
		large.Stop()
		s.node.Configure(func(c *node.Config) { c.Targets.Default.HoldWhileDown = 5 * time.Minute })
		s.serveRoute(twoBackends())
		time.AfterFunc(2*time.Minute, large.Start)
		first := s.startModelCall("large")
		s.wantServedBy("a.test", small.listed[0])
		s.wantServedBy("b.test", "large")
		first.want(t, http.StatusOK, "b.test")
	})
}

func TestNoOtherModelRunsForAServerThatStaysDown(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *stage, small modelBehaviour) {
		s.listingServer("a.test", small)
		s.Target("b.test").Stop()
		s.serveRoute(twoBackends())
		s.startModelCall("large").want(t, http.StatusBadGateway, "")
	})
}

func TestUnlistedModelGoesOnlyToAServerThatChecksNames(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *stage, small modelBehaviour) {
		s.listingServer("a.test", small)
		s.listingServer("b.test", modelBehaviour{listed: []string{"x"}, unlisted: "alias"})
		s.serveRoute(twoBackends())
		s.wantServedBy("b.test", "alias")
		s.startModelCall("typo").want(t, http.StatusNotFound, "model_not_found")
	})
}

func TestUnlistedModelFailsIfNoServerChecksNames(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *stage, small modelBehaviour) {
		s.listingServer("a.test", small)
		s.listingServer("b.test", llamaWith("large"))
		s.serveRoute(twoBackends())
		for range 2 { // before and after the node has the lists
			if c := s.startModelCall("typo").want(t, http.StatusNotFound, "model_not_found"); c.took > time.Second {
				t.Errorf("the error took %v", c.took)
			}
		}
	})
}

func TestReplicasGetAnyModelName(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *stage, small modelBehaviour) {
		s.listingServer("a.test", small)
		b := s.listingServer("b.test", small)
		s.serveRoute(twoBackends())
		s.startModelCall("default").want(t, http.StatusOK, "default")
		b.Stop()
		s.wantServedBy("a.test", "default")
	})
}

func TestUnlistedModelGoesToAProvider(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.listingServer("a.test", llamaWith("small"))
		s.listingServer("b.test", modelBehaviour{owner: "somebody", listed: []string{"x", "y"}, unlisted: "alias", key: "k"})
		s.serveRoute(node.Route{Backends: &[]node.Backend{{URL: "http://a.test"}, {URL: "http://b.test", APIKey: "k"}}})
		s.fromLoopback()
		s.wantServedBy("b.test", "alias")
	})
}
