package congestion_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

func TestCallsThatNeverEndAreHeldOnlyAtABusyBackend(t *testing.T) {
	const late = 100 * ms
	for name, c := range map[string]struct {
		ping  congestion.PingResult
		after time.Duration
		held  bool
	}{
		"prompt":                  {congestion.PingResult{Took: ms}, 200 * ms, false},
		"late":                    {congestion.PingResult{Took: late}, 5 * second, true},
		"no free worker":          {congestion.PingResult{Took: congestion.PingTimeout}, time.Hour, true},
		"the node lacks CPU time": {congestion.PingResult{Took: late, Lag: late}, 7 * second, false},
		"the page has got slower": {congestion.PingResult{Took: late}, 30 * second, false},
		"failing":                 {congestion.PingResult{}, 15 * second, false},
		"rate limit":              {congestion.PingResult{RateLimited: true}, 15 * second, false},
	} {
		s := newSite(0, 0)
		s.fixedPing.Took = ms
		p := s.add(page{cost: 24 * time.Hour}, 1)
		s.run(10 * ms)
		s.fixedPing = c.ping
		s.join(p, 199)
		if s.run(c.after); c.held && s.peak > congestion.Initial+1 || !c.held && s.peak < 200 {
			t.Errorf("%s: %d calls are in flight", name, s.peak)
		}
	}
}

func TestSlowerProbedPageDoesNotThrottleOtherPages(t *testing.T) {
	for _, took := range []time.Duration{80 * ms, 150 * ms, second} {
		s := newSite(0, ms)
		p := s.add(page{cost: second}, 20)
		s.run(10 * second)
		s.pingCost = took
		s.join(p, 100)
		s.run(minute)
		if s.run(minute); p.busy(minute) < 119 {
			t.Errorf("with pings of %v, %.1f of 120 clients are being served", took, p.busy(minute))
		}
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
	if s.run(5 * minute); s.pings == 0 || s.pings > 10 || s.Plain.Basis(s.now) != congestion.PingsAlone {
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
	s.reject = func(*page) congestion.Outcome {
		s.reject = nil
		return congestion.RateLimited
	}
	s.run(2 * second)
	if s.run(55 * second); s.pings > 0 {
		t.Errorf("%d pings were sent within a minute of a 429", s.pings)
	}
	if s.run(15 * second); s.pings == 0 {
		t.Error("the pings have not resumed")
	}
}

func TestFirstPingDoesNotQueueBehindABurst(t *testing.T) {
	s := newSite(4, ms)
	s.add(page{cost: 3 * second}, 200)
	if s.run(2 * second); s.peak > congestion.Initial {
		t.Errorf("%d calls are in flight", s.peak)
	}
}

func TestPassingDelayOfPingsLowersNothing(t *testing.T) {
	for name, c := range map[string]struct {
		cost, lateFor time.Duration
		shortCalls    int
	}{
		"one pause":           {time.Hour, 150 * ms, 0},
		"a queue that drains": {100 * ms, second, 0},
		"behind short calls":  {time.Hour, 3 * second, 1},
	} {
		s := newSite(0, 0)
		s.fixedPing.Took = ms
		p := s.add(page{cost: c.cost}, 1)
		s.add(page{cost: 2 * ms}, c.shortCalls)
		s.run(200 * ms)
		s.join(p, 1000)
		s.run(10 * ms)
		s.fixedPing.Took = 200 * ms
		s.run(c.lateFor)
		s.fixedPing.Took = ms
		if s.run(second); s.Plain.Basis(s.now) != congestion.PingsAlone {
			t.Errorf("%s: %s", name, s.Plain.Explain())
		}
	}
}

func TestProbedPageThatTimesOutAtAnIdleBackendIsIgnored(t *testing.T) {
	s := newSite(0, ms)
	p := s.overload(page{cost: 10 * ms}, 1)
	s.pingCost = minute
	s.join(p, 100)
	s.run(10 * second)
	p.think, p.leaving = 200*ms, 99
	s.run(30 * second)
	burst := s.add(page{cost: second}, 30)
	s.run(2 * second)
	s.expectUnheld(t, burst, 10*second)
}

// cyclePings makes the pings take the given times in turn.
func (s *site) cyclePings(times ...time.Duration) {
	s.fixedPing.Took = times[s.pings%len(times)]
	s.after(10*ms, func() { s.cyclePings(times...) })
}

// Quick pages end all the time, so the delays look like waits for a worker.
func TestOpenLimitHardlyRisesWhileNoPingFindsTheBackendIdle(t *testing.T) {
	s := newSite(0, 0)
	s.fixedPing.Took = ms
	s.add(page{cost: 2 * ms}, 1)
	p := s.overload(page{cost: 200 * ms}, 1)
	s.cyclePings(150*ms, 150*ms, 150*ms, 20*ms)
	s.join(p, 1000)
	if s.run(2 * second); s.peak > 80 {
		t.Errorf("%d calls were in flight", s.peak)
	}
}
