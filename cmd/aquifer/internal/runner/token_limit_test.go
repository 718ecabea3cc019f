package runner

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestMaxTokensEstimatesAResponseWithoutUsage(t *testing.T) {
	const document, stream = "application/json", "text/event-stream"
	photo := `{"model":"m","images":["` + strings.Repeat("QUJD", 300_000) + `"]}`
	text := `{"text":"` + strings.Repeat("one ", 500) + `"}`
	for name, c := range map[string]struct {
		request, contentType, response string
		least, most                    int64
	}{
		"a photo":        {photo, stream, "data: {}\n\n", 1000, 1010},
		"a document":     {`{"model":"m"}`, document, text, 500, 510},
		"reported usage": {photo, document, `{"usage":{"prompt_tokens":9}}`, 0, 0},
		"no model":       {`{}`, document, text, 0, 0},
	} {
		w := &limitedWriter{ResponseWriter: httptest.NewRecorder(), session: &session{}}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/via/openai/v1/chat/completions", strings.NewReader(c.request))
		if err := w.estimate(r); err != nil {
			t.Fatal(err)
		}
		if sent, _ := io.ReadAll(r.Body); string(sent) != c.request {
			t.Errorf("%s: the body has changed", name)
		}
		w.Header().Set("Content-Type", c.contentType)
		w.WriteHeader(http.StatusOK)
		_, _ = io.WriteString(w, c.response)
		w.charge()
		if got := w.session.estimated.Load(); got < c.least || got > c.most {
			t.Errorf("%s: got %d tokens, want %d to %d", name, got, c.least, c.most)
		}
	}
}
