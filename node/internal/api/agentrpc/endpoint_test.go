package agentrpc_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

func TestEndpointChecks(t *testing.T) {
	for name, c := range map[string]struct {
		contentType string
		bodyBytes   int
		want        int
	}{
		"JSON":                         {want: 200},
		"charset":                      {contentType: "application/json; charset=utf-8", want: 200},
		"form":                         {contentType: "text/plain", want: 415},
		"largest job and its envelope": {bodyBytes: 2000, want: 200},
		"too large":                    {bodyBytes: 100_000, want: 413},
	} {
		t.Run(name, func(t *testing.T) {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(strings.Repeat("x", c.bodyBytes)))
			r.Header.Set("Content-Type", cmp.Or(c.contentType, "application/json"))
			w, served := httptest.NewRecorder(), false
			agentrpc.Endpoint{
				Host:  adapter.Host{MaxBodyBytes: 1000},
				Serve: func(_ http.ResponseWriter, _ *http.Request, body []byte) { served = len(body) == c.bodyBytes },
			}.ServeHTTP(w, r)
			if w.Code != c.want || served != (c.want == 200) {
				t.Errorf("got %d %s, served: %v", w.Code, w.Body, served)
			}
		})
	}
}
