package routes

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestRetryAfterOfARejectionCountsFromNow(t *testing.T) {
	now := time.Now()
	header := http.Header{"Retry-After": {"10"}, "Retry-After-Ms": {"9500"}}
	r := rejectionOf(worker.Answer{Status: 429, Header: header, RetryAt: now}, now)
	for age, want := range map[time.Duration]string{0: "10 9500", 4 * time.Second: "6 5500", time.Minute: "1 1000"} {
		h := r.response(now.Add(age)).Header
		if got := h.Get("Retry-After") + " " + h.Get("Retry-After-Ms"); got != want {
			t.Errorf("after %v: got %s, want %s", age, got, want)
		}
	}
}

func TestAttemptIsARejectionAFailureOrAResponse(t *testing.T) {
	for name, c := range map[string]struct {
		out     dispatch.Outcome
		retried bool
		want    string
	}{
		"a final 429":       {dispatch.Outcome{Status: 429}, false, "response"},
		"a retried 429":     {dispatch.Outcome{Status: 429}, true, "rate limit"},
		"a 529":             {dispatch.Outcome{Status: 529}, true, "outage"},
		"a 529 with a wait": {dispatch.Outcome{Status: 529, Header: http.Header{"Retry-After": {"1"}}}, true, "rate limit"},
		"a truncated body":  {dispatch.Outcome{Status: 200, Truncated: true}, false, "failure"},
		"a timeout":         {dispatch.Outcome{Class: job.Timeout, Err: context.DeadlineExceeded}, true, "failure"},
	} {
		a, got := worker.Answer{Outcome: c.out, Tried: true}, "response"
		if c.retried {
			a.RetryAt = time.Now()
		}
		switch r := rejectionOf(a, time.Now()); {
		case r != nil && r.aboutRate:
			got = "rate limit"
		case r != nil:
			got = "outage"
		case failureOf(a) != nil:
			got = "failure"
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
