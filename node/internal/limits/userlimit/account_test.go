package userlimit

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// now is six hours before the end of the UTC day, in a zone that is already in the next day.
var now = time.Date(2026, 3, 2, 3, 0, 0, 0, time.FixedZone("east", 9*60*60))

func TestWait(t *testing.T) {
	call := Call{Input: 100, MaxOutput: 500}
	slot, midnight := Wait{Reason: waitreason.UserConcurrency}, Wait{waitreason.UserTokensPerDay, 6 * time.Hour}
	for name, c := range map[string]struct {
		limits        Limits
		running, next Call
		used          int64
		want          Wait
	}{
		"no limits":                 {Limits{}, call, call, 1e9, Wait{}},
		"a free slot":               {Limits{MaxConcurrent: 2}, call, call, 0, Wait{}},
		"no free slot":              {Limits{MaxConcurrent: 1}, call, Call{}, 0, slot},
		"a slot that is left":       {Limits{MaxConcurrent: 2}, call, Call{Yields: true}, 0, slot},
		"within the burst":          {Limits{TPM: 60_000}, call, call, 0, Wait{}},
		"above the rate":            {Limits{TPM: 600}, call, call, 0, Wait{waitreason.UserTPM, 59 * time.Second}},
		"cleared before":            {Limits{TPM: 600}, call, Call{Input: 1, Cleared: true}, 0, Wait{}},
		"the estimate fits":         {Limits{TokensPerDay: 1000}, call, call, 200, Wait{}},
		"the rest is reserved":      {Limits{TokensPerDay: 1000}, call, call, 201, midnight},
		"a long answer is reserved": {Limits{TokensPerDay: 4000}, Call{Input: 1}, call, 0, midnight},
		"it need not fit":           {Limits{TokensPerDay: 1000}, call, Call{Input: 1}, 0, Wait{}},
		"an absurd max_tokens":      {Limits{TokensPerDay: 1000}, Call{Input: 1, MaxOutput: 1e30}, call, 0, midnight},
		"a call without tokens":     {Limits{TPM: 1, TokensPerDay: 1}, call, Call{}, 400, Wait{}},
	} {
		var a Account
		a.SetLimits(c.limits, now)
		charge := a.Start(c.running, now)
		if got := a.Wait(c.next, c.used, now); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
		a.End(charge, 0, now)
		if got := a.Wait(c.next, c.used, now); got != (Wait{}) || !a.Idle(now) {
			t.Errorf("%s: got %+v after the running call was rejected", name, got)
		}
	}
}

func TestRateFollowsRealTokensWhateverTheEstimate(t *testing.T) {
	for _, call := range []Call{{Input: 10, MaxOutput: 1}, {Input: 10}, {Input: 5000, MaxOutput: 32_000}} {
		var a Account
		a.SetLimits(Limits{TPM: 6000}, now)
		calls := 0
		for at := now; at.Sub(now) < time.Hour; at = at.Add(a.Wait(call, 0, at).For) {
			a.End(a.Start(call, at), 1000, at)
			calls++
		}
		if calls < 360 || calls > 361 {
			t.Errorf("%+v: %d calls in an hour, want 6 a minute", call, calls)
		}
	}
}

func TestExhaustedNamesTheLimitAndItsReset(t *testing.T) {
	used := int64(40)
	p := &Policy{
		Limits:      func(Key) Limits { return Limits{TokensPerDay: 100} },
		TokensToday: func(string, string, time.Time) int64 { return used },
	}
	key, call := Key{"api", "ada"}, &job.Call{InputTokens: 50}
	if err := p.Exhausted(key, call, now); err != nil {
		t.Errorf("below the limit: %v", err)
	}
	used++
	e, ok := errors.AsType[*fault.Error](p.Exhausted(key, call, now))
	if !ok || e.RetryAfter != 6*time.Hour || !strings.Contains(e.Detail, `of 100 on route "api"; it resets at 2026-03-02T00:00:00Z`) {
		t.Errorf("at the limit: %+v", e)
	}
}

func TestLoadElsewhereFollowsReportsAndExpires(t *testing.T) {
	s, ada := &Syncer{reports: map[string][]report{}}, Key{"api", "ada"}
	s.record(report{From: "crashes", Loads: map[Key]Load{ada: {1, 10}, {"api", "bob"}: {5, 5}}}, now)
	s.record(report{From: "finishes", Loads: map[Key]Load{ada: {2, 200}}}, now)
	s.record(report{From: "finishes"}, now.Add(time.Second))
	if got, want := s.Elsewhere(ada, now.Add(time.Second)), (Load{1, 210}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := s.Elsewhere(ada, now.Add(reportTTL)); got != (Load{}) {
		t.Errorf("got %+v from expired reports", got)
	}
}
