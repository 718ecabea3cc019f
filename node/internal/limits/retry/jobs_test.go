package retry_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var policy = retry.Policy{BackoffMax: time.Minute, RetryAfterMax: time.Hour}

func TestRelayedJobWaitsHalfTheBackoff(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	for name, c := range map[string]struct {
		tried    int
		hint     pace.RetryAfter
		deadline time.Duration
		want     time.Duration
	}{
		"first retry":                {tried: 1, deadline: time.Hour, want: 500 * time.Millisecond},
		"third retry":                {tried: 3, deadline: time.Hour, want: 2 * time.Second},
		"at the limit":               {tried: 9, deadline: time.Hour, want: 4 * time.Second},
		"Retry-After is not halved":  {tried: 1, hint: pace.RetryAfter{OK: true, Wait: 20 * time.Second}, deadline: time.Hour, want: 20 * time.Second},
		"back-off past the deadline": {tried: 3, deadline: 3 * time.Second, want: 4 * time.Second},
	} {
		j := &job.Job{Request: job.Request{MaxRetries: -1}, Deadline: now.Add(c.deadline).UnixMilli()}
		_, wait, ok := policy.NextRelayed(job.Snapshot{Job: j, State: job.State{Tried: c.tried}}, false, c.hint, now, 0)
		if !ok || wait != c.want {
			t.Errorf("%s: got %v, %v; want %v", name, wait, ok, c.want)
		}
	}
}

func TestJobWaitsOnlyForRetryAfterAfterADirectAttempt(t *testing.T) {
	for hint, want := range map[pace.RetryAfter]time.Duration{
		{}:                              0,
		{OK: true, Wait: time.Minute}:   time.Minute,
		{OK: true, Wait: 2 * time.Hour}: time.Hour,
	} {
		if got := policy.AfterDirect(hint); got != want {
			t.Errorf("AfterDirect(%+v) = %v, want %v", hint, got, want)
		}
	}
}
