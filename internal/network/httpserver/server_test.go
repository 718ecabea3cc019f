package httpserver_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/httpserver"
)

// Over HTTP/2, each cookie is a header field of its own.
func TestOnlyTheSizeOfAHeaderIsLimited(t *testing.T) {
	for _, c := range []struct {
		values []string
		want   int
	}{
		{slices.Repeat([]string{"a=b"}, 1000), http.StatusOK},
		{[]string{strings.Repeat("a", 100<<10)}, http.StatusRequestHeaderFieldsTooLarge},
	} {
		srv := httptest.NewTestServer(t, nil)
		srv.Config = httpserver.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), slog.New(slog.DiscardHandler))
		req, _ := http.NewRequest(http.MethodGet, "http://node/", nil)
		req.Header["Cookie"] = c.values
		resp, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != c.want {
			t.Errorf("%d values: status %d, want %d", len(c.values), resp.StatusCode, c.want)
		}
	}
}
