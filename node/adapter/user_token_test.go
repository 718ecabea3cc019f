package adapter_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestRouteServesUserTokensOnlyIfItSaysSo(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		who := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, "user "+adapter.User(r.Context()))
		})
		s := &scripted{routes: []adapter.Route{{Pattern: "GET /unaware", Handler: who}, {Pattern: "GET /aware", Handler: who, UserTokens: true}}}
		n := newNode(f, s, func(c *node.Config) { c.Auth.UserTokens = []string{"ada=token"} })
		n.Start()
		for path, want := range map[string]string{"/unaware": "got a user token", "/aware": "user ada"} {
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, n.URL()+path, http.NoBody)
			request.Header.Set("Authorization", "Bearer token")
			response, err := f.Transport("user.test").RoundTrip(request)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(response.Body)
			if _ = response.Body.Close(); !strings.Contains(string(body), want) {
				t.Errorf("%s: got %s, want %s", path, body, want)
			}
		}
	})
}
