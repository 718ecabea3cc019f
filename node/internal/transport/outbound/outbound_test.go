package outbound

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
)

// A response counts only if the part that PostJSON reads arrives intact.
func TestPostJSONRejectsATruncatedResponse(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		respond func(http.ResponseWriter)
		whole   bool
	}{
		"empty": {func(http.ResponseWriter) {}, true},
		"short": {func(w http.ResponseWriter) { _, _ = io.WriteString(w, "thanks") }, true},
		"cut off": {func(w http.ResponseWriter) {
			w.Header().Set("Content-Length", "1000")
			_, _ = io.WriteString(w, "x")
		}, false},
		"without end": {func(w http.ResponseWriter) {
			for err := error(nil); err == nil; {
				_, err = w.Write(make([]byte, 4096))
			}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sink := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { tt.respond(w) }))
			defer sink.Close()
			client, err := egress.New(egress.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			status, err := Transport{client}.PostJSON(t.Context(), sink.URL, nil, []byte("{}"))
			if (err == nil) != tt.whole || tt.whole && status != http.StatusOK {
				t.Errorf("got %d, %v", status, err)
			}
		})
	}
}
