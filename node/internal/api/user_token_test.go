package api_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// serveAs serves a request that has passed the token check with a user's token.
func serveAs(t *testing.T, h http.Handler, user, method, path, body string) int {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(caller.WithUser(t.Context(), user), method, path, strings.NewReader(body)))
	return w.Code
}

func TestOnlyItsUserSeesTheCopyOfAJob(t *testing.T) {
	h := newFake().handler(func(c *api.Config) {
		c.Orphan = func(context.Context, job.ID) (job.Snapshot, bool) { return queuedJob(1, 1), true }
	})
	for _, c := range []struct {
		user, suffix string
		want         int
	}{{"u", "", 200}, {"u", "/stream", 503}, {"other", "", 404}, {"other", "/stream", 404}} {
		if got := serveAs(t, h, c.user, http.MethodGet, "/jobs/"+idOf(1).String()+c.suffix, ""); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestFilledInUserCountsAgainstTheLimitsOfABody(t *testing.T) {
	const head, tail = `{"idempotent_key":"k","method":"POST","url":"http://target.example/","body":"`, `"}`
	for size, want := range map[int]int{4<<10 - 1: 201, 64<<10 - 1: 201, 128<<10 - 1: 201, 1 << 20: 413} {
		f, body := newFake(), head+strings.Repeat("x", size-len(head)-len(tail))+tail
		if got := serveAs(t, f.handler(), "u", http.MethodPost, "/jobs", body); got != want || f.reserved.Load() != 0 {
			t.Errorf("%d bytes: got %d, want %d; %d bytes stay reserved", size, got, want, f.reserved.Load())
		}
	}
}
