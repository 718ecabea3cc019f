package nodetest_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestRouteMergesNativeModelLists(t *testing.T) {
	for path, prefix := range map[string]string{"/api/tags": "", "/api/ps": "", "/v1beta/models": "models/"} {
		play(t, func(t *testing.T, s *stage) {
			entry := func(name string) string { return fmt.Sprintf(`{"name":%q,"size":1}`, prefix+name) }
			for _, name := range []string{"a", "b", "c"} {
				s.Target(name + ".test").Reply(nodetest.Text(`{"models":[` + entry(name) + "," + entry("shared") + "]}"))
			}
			s.Target("d.test").Stop()
			s.serveRoute(node.Route{Backends: &[]node.Backend{
				{URL: "http://a.test"}, {URL: "http://b.test"}, {URL: "http://d.test"},
				{URL: "http://c.test", Models: map[string]string{"renamed": "c"}},
			}})
			want := fmt.Sprintf(`{"models":[%s,%s,%s,%s]}`, entry("a"), entry("b"), entry("renamed"), entry("shared"))
			for range 3 {
				s.startViaRequest(http.MethodGet, "/via/api"+path, "").want(t, http.StatusOK, want)
			}
		})
	}
}
