package web_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestOnlyARoutesBackendCommandsTheProxyInFront(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(200).Body("{}").With("Content-Type", "Application/VND.Fly.Replay+json; private").
			With("fly-replay", "app=private").With("Fly-Replay-Cache", "/private").With("X-Accel-Redirect", "/private").With("X-Sendfile", "/private"))
		commands := func(c *fixture.ViaCall) int { return strings.Count(fmt.Sprint(c.Want(t, 200, "{}").Header), "private") }

		const request = `{"user_id":"u","idempotent_key":"k","method":"GET","url":"http://target.test/"}`
		if c := s.StartViaRequest("POST", "/proxy", request); commands(c) != 0 {
			t.Errorf("/proxy relays %v", c.Header)
		}
		_, id, _ := strings.Cut(s.StartViaRequest("POST", "/proxy", request).Wait().Body, `"job_id":"`)
		id, _, _ = strings.Cut(id, `"`)
		if c := s.StartViaRequest("GET", "/jobs/"+id+"/response", ""); commands(c) != 0 {
			t.Errorf("the stored response has %v", c.Header)
		}
		if c := s.CallPort("GET", "/"); commands(c) != 5 {
			t.Errorf("the route relays only %v", c.Header)
		}
	}, fixture.OwnPort(node.Route{URL: "http://target.test"}))
}
