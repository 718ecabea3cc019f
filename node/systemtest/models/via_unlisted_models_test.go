package models_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// playNameIgnoringServers runs a test for each server that responds with 200 to any model name. small is such a server.
func playNameIgnoringServers(t *testing.T, test func(t *testing.T, s *fixture.Stage, small modelBehaviour)) {
	for name, b := range map[string]modelBehaviour{
		"llama.cpp":           {owner: "llamacpp", listed: []string{"small"}},
		"unnamed llama.cpp":   {owner: "llamacpp", listed: []string{"small.gguf"}},
		"SGLang":              {owner: "sglang", listed: []string{"small"}},
		"SGLang with adapter": {owner: "sglang", listed: []string{"small", "adapter"}},
		"TGI":                 {owner: "org/small", listed: []string{"org/small"}},
		"unknown server":      {owner: "somebody", listed: []string{"small", "tiny"}},
	} {
		b.llama = true
		t.Run(name, func(t *testing.T) { fixture.Play(t, func(t *testing.T, s *fixture.Stage) { test(t, s, b) }) })
	}
}

func TestCallWaitsForTheStartingServerOfItsModel(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *fixture.Stage, small modelBehaviour) {
		newListingServer(s, "a.test", small)
		large := newListingServer(s, "b.test", llamaWith("large"))
		large.Stop()
		s.Node.Configure(func(c *node.Config) { c.Targets.Default.HoldWhileDown = 5 * time.Minute })
		serveRoute(s, twoBackends())
		time.AfterFunc(2*time.Minute, large.Start)
		first := s.StartModelCall("large")
		wantServedBy(s, "a.test", small.listed[0])
		wantServedBy(s, "b.test", "large")
		first.Want(t, http.StatusOK, "b.test")
	})
}

func TestNoOtherModelRunsForAServerThatStaysDown(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *fixture.Stage, small modelBehaviour) {
		newListingServer(s, "a.test", small)
		s.Fleet.Target("b.test").Stop()
		serveRoute(s, twoBackends())
		s.StartModelCall("large").Want(t, http.StatusBadGateway, "")
	})
}

func TestUnlistedModelGoesOnlyToAServerThatChecksNames(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *fixture.Stage, small modelBehaviour) {
		newListingServer(s, "a.test", small)
		newListingServer(s, "b.test", modelBehaviour{listed: []string{"x"}, unlisted: "alias"})
		serveRoute(s, twoBackends())
		wantServedBy(s, "b.test", "alias")
		s.StartModelCall("typo").Want(t, http.StatusNotFound, "model_not_found")
	})
}

func TestUnlistedModelFailsIfNoServerChecksNames(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *fixture.Stage, small modelBehaviour) {
		newListingServer(s, "a.test", small)
		newListingServer(s, "b.test", llamaWith("large"))
		serveRoute(s, twoBackends())
		for range 2 { // before and after the node has the lists
			if c := s.StartModelCall("typo").Want(t, http.StatusNotFound, "model_not_found"); c.Took > time.Second {
				t.Errorf("the error took %v", c.Took)
			}
		}
	})
}

func TestReplicasGetAnyModelName(t *testing.T) {
	playNameIgnoringServers(t, func(t *testing.T, s *fixture.Stage, small modelBehaviour) {
		newListingServer(s, "a.test", small)
		b := newListingServer(s, "b.test", small)
		serveRoute(s, twoBackends())
		s.StartModelCall("default").Want(t, http.StatusOK, "default")
		b.Stop()
		wantServedBy(s, "a.test", "default")
	})
}

func TestUnlistedModelGoesToAProvider(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		newListingServer(s, "a.test", llamaWith("small"))
		newListingServer(s, "b.test", modelBehaviour{owner: "somebody", listed: []string{"x", "y"}, unlisted: "alias", key: "k"})
		serveRoute(s, node.Route{Backends: []node.Backend{{URL: "http://a.test"}, {URL: "http://b.test", APIKey: "k"}}})
		s.FromLoopback()
		wantServedBy(s, "b.test", "alias")
	})
}
