package upload

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// headLog records the status and the headers of each response.
type headLog struct {
	http.ResponseWriter
	heads string
}

func (w *headLog) WriteHeader(status int) { w.heads += fmt.Sprint(status, w.Header()) }

func TestContinueIsSentOnceBeforeTheBackendCanRespond(t *testing.T) {
	for expect, want := range map[string]string{"": "", "100-continue": "100 map[]"} {
		w := &headLog{ResponseWriter: httptest.NewRecorder()}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader("body"))
		r.Header.Set("Expect", expect)
		body := New(w, r, nil)
		if w.heads != "" {
			t.Errorf("a queued upload got %q", w.heads)
		}
		_, _ = body.Open().Close(), body.Open().Close()
		if w.heads != want || w.Header().Get("Connection") != "close" {
			t.Errorf("with Expect %q, the client got %q and the final headers are %v, want %q", expect, w.heads, w.Header(), want)
		}
	}
}
