package api

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
)

func TestOlderNodeGetsNoInterimResponses(t *testing.T) {
	for sender, c := range map[string]struct {
		header http.Header
		want   bool
	}{
		"a client":      {http.Header{}, true},
		"a node":        {http.Header{"X-Aquifer-Peer": {"a"}, sends.Header: {"0"}}, true},
		"an older node": {http.Header{"X-Aquifer-Peer": {"a"}}, false},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/via/site/", nil)
		r.Header = c.header
		got := !c.want
		serve := func(w http.ResponseWriter, r *http.Request) { got = interimTo(w, r) != nil }
		cluster.NewGate(http.HandlerFunc(serve), cluster.GateConfig{}).ServeHTTP(httptest.NewRecorder(), r)
		if got != c.want {
			t.Errorf("%s gets interim responses: %t, want %t", sender, got, c.want)
		}
	}
}
