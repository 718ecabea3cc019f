package agentrpc_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/agentrpc"
)

// budget is the budget of a node whose memory limit is 128 MB.
type budget struct{ reserved int64 }

func (b *budget) Release(bytes int64) { b.reserved -= bytes }

func (b *budget) Reserve(bytes int64) error {
	if b.reserved+bytes > 16<<20 {
		return &fault.Error{Kind: fault.Overloaded, RetryAfter: 2 * time.Second, Limit: &fault.Limit{Reason: "memory", Limit: 16}}
	}
	b.reserved += bytes
	return nil
}

func TestEndpointSharesTheBodyBudget(t *testing.T) {
	array := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }
	large := `{"body":"` + strings.Repeat("x", 1<<20) + `"}`
	for name, c := range map[string]struct {
		body   string
		heldMB int64
		want   int
		text   string
	}{
		"large body":                     {large, 0, 200, ""},
		"large body without memory":      {large, 15, 429, `"limit_reason":"memory","retry_after_seconds":2`},
		"large body without its copies":  {large, 13, 429, `"limit_reason":"memory"`},
		"small body without memory":      {`{"id":1}`, 16, 200, ""},
		"largest batch":                  {array(`{"id":1}`, 100), 0, 200, ""},
		"batch without memory":           {array(`{"id":1}`, 100), 12, 429, `"limit_reason":"memory"`},
		"batch over the limit":           {array(`{"id":1}`, 7000), 0, 413, "a batch must have at most 100 messages, got 7000"},
		"body that expands when decoded": {`{"data":` + array(`{"":0}`, 50_000) + `}`, 0, 413, "16 MB of memory for request bodies"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/", strings.NewReader(c.body))
		r.Header.Set("Content-Type", "application/json")
		w, memory := httptest.NewRecorder(), &budget{c.heldMB << 20}
		agentrpc.Endpoint{Host: adapter.Host{Memory: memory}, Serve: func(http.ResponseWriter, *http.Request, []byte) {}}.ServeHTTP(w, r)
		retry := w.Header().Get("Retry-After") == "2"
		if w.Code != c.want || !strings.Contains(w.Body.String(), c.text) || retry != (c.want == 429) || memory.reserved != c.heldMB<<20 {
			t.Errorf("%s: got %d %s with %d bytes reserved", name, w.Code, w.Body, memory.reserved)
		}
	}
}
