package nodetest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestOnlyARoutesBackendCommandsTheProxyInFront(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(200).Body("{}").With("Content-Type", "Application/VND.Fly.Replay+json; private").
			With("fly-replay", "app=private").With("Fly-Replay-Cache", "/private").With("X-Accel-Redirect", "/private").With("X-Sendfile", "/private"))
		commands := func(c *viaCall) int { return strings.Count(fmt.Sprint(c.want(t, 200, "{}").header), "private") }

		const request = `{"user_id":"u","idempotent_key":"k","method":"GET","url":"http://target.test/"}`
		if c := s.startViaRequest("POST", "/proxy", request); commands(c) != 0 {
			t.Errorf("/proxy relays %v", c.header)
		}
		_, id, _ := strings.Cut(s.startViaRequest("POST", "/proxy", request).wait().body, `"job_id":"`)
		id, _, _ = strings.Cut(id, `"`)
		if c := s.startViaRequest("GET", "/jobs/"+id+"/response", ""); commands(c) != 0 {
			t.Errorf("the stored response has %v", c.header)
		}
		if c := s.callPort("GET", "/"); commands(c) != 5 {
			t.Errorf("the route relays only %v", c.header)
		}
	}, ownPort(node.Route{URL: "http://target.test"}))
}
