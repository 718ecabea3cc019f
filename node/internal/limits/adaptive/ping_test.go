package adaptive_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
)

func TestCallsThatNeverEndAreHeldOnlyAtABusyBackend(t *testing.T) {
	const late = 100 * ms
	for name, c := range map[string]struct {
		ping  adaptive.PingResult
		after time.Duration
		held  bool
	}{
		"prompt":                  {adaptive.PingResult{Took: ms}, 200 * ms, false},
		"late":                    {adaptive.PingResult{Took: late}, 5 * second, true},
		"no free worker":          {adaptive.PingResult{Took: adaptive.PingTimeout}, time.Hour, true},
		"the node lacks CPU time": {adaptive.PingResult{Took: late, Lag: late}, 7 * second, false},
		"the page has got slower": {adaptive.PingResult{Took: late}, 30 * second, false},
		"failing":                 {adaptive.PingResult{}, 15 * second, false},
		"rate limit":              {adaptive.PingResult{RateLimited: true}, 15 * second, false},
	} {
		s := newSite(0, 0)
		s.fixedPing.Took = ms
		p := s.add(page{cost: 24 * time.Hour}, 1)
		s.run(10 * ms)
		s.fixedPing = c.ping
		s.join(p, 199)
		if s.run(c.after); c.held && s.peak > adaptive.Initial+1 || !c.held && s.peak < 200 {
			t.Errorf("%s: %d calls are in flight", name, s.peak)
		}
	}
}

func TestSlowerProbedPageDoesNotThrottleOtherPages(t *testing.T) {
	for _, took := range []time.Duration{80 * ms, 150 * ms} {
		s := newSite(0, ms)
		p := s.add(page{cost: second}, 20)
		s.run(10 * second)
		s.pingCost = took
		s.run(minute)
		s.expectUnheld(t, p, 10*second)
	}
}

func TestPingsUseASmallShareOfTheBackend(t *testing.T) {
	for _, cost := range []time.Duration{ms, 50 * ms, second} {
		s := newSite(4, cost)
		s.overload(page{cost: 300 * ms}, 60)
		s.run(30 * second)
		s.run(2 * minute)
		if share := float64(s.pings) * cost.Seconds() / (4 * 120); s.pings == 0 || share > 0.04 {
			t.Errorf("%d pings of %v have used %.1f %% of the workers' time", s.pings, cost, 100*share)
		}
	}
}

func TestLightLoadGetsFewPings(t *testing.T) {
	s := newSite(4, ms)
	s.add(page{cost: 100 * ms, think: second}, 2)
	if s.run(5 * minute); s.pings == 0 || s.pings > 10 || s.Plain.Basis(s.now) != adaptive.PingsAlone {
		t.Errorf("%d pings in five minutes, and the basis is %v", s.pings, s.Plain.Basis(s.now))
	}
}

func TestPingsStopWhenOneMeetsARateLimit(t *testing.T) {
	s := newSite(2, 0)
	s.fixedPing.RateLimited = true
	s.add(page{cost: second}, 20)
	if s.run(10 * minute); s.pings != 1 {
		t.Errorf("%d pings were sent", s.pings)
	}
}

func TestPingsPauseAfterACallMeetsARateLimit(t *testing.T) {
	s := newSite(2, ms)
	s.overload(page{cost: 300 * ms}, 20)
	s.run(10 * second)
	s.reject = func(*page) adaptive.Sample {
		s.reject = nil
		return adaptive.Sample{Outcome: adaptive.Overloaded, Failed: true, RateLimited: true}
	}
	s.run(2 * second)
	if s.run(55 * second); s.pings > 0 {
		t.Errorf("%d pings were sent within a minute of a 429", s.pings)
	}
	if s.run(15 * second); s.pings == 0 {
		t.Error("the pings have not resumed")
	}
}
