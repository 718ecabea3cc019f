package models_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestRouteMergesNativeModelLists(t *testing.T) {
	for path, prefix := range map[string]string{"/api/tags": "", "/api/ps": "", "/v1beta/models": "models/"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			entry := func(name string) string { return fmt.Sprintf(`{"name":%q,"size":1}`, prefix+name) }
			for _, name := range []string{"a", "b", "c"} {
				s.Fleet.Target(name + ".test").Reply(nodetest.Text(`{"models":[` + entry(name) + "," + entry("shared") + "]}"))
			}
			s.Fleet.Target("d.test").Stop()
			serveRoute(s, node.Route{Backends: []node.Backend{
				{URL: "http://a.test"}, {URL: "http://b.test"}, {URL: "http://d.test"},
				{URL: "http://c.test", Models: map[string]string{"renamed": "c"}},
			}})
			want := fmt.Sprintf(`{"models":[%s,%s,%s,%s]}`, entry("a"), entry("b"), entry("renamed"), entry("shared"))
			for range 3 {
				s.StartViaRequest(http.MethodGet, "/via/api"+path, "").Want(t, http.StatusOK, want)
			}
		})
	}
}
