package congestion_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// failIf makes the calls fail at once for which the condition holds.
func (s *site) failIf(failure congestion.Outcome, condition func(*page) bool) {
	s.reject = func(p *page) congestion.Outcome {
		if condition(p) {
			return failure
		}
		return congestion.Unknown
	}
}

func TestFailuresOfAFullBackendLowerTheCeiling(t *testing.T) {
	for name, failure := range map[string]congestion.Outcome{"500": serverError, "502": broken} {
		t.Run(name, func(t *testing.T) {
			s := newSite(0, ms)
			s.failIf(failure, func(*page) bool { return s.workers.busy >= 12 })
			p := s.overload(page{cost: 300 * ms}, 60)
			s.run(10 * second)
			if s.expectFit(t, p, 12); p.failed*10 > p.served {
				t.Errorf("%d calls have failed, and %d were served", p.failed, p.served)
			}
		})
	}
}

func TestCrashesLowerTheCeiling(t *testing.T) {
	withAndWithoutPings(t, 0, func(t *testing.T, s *site) {
		crashes := 0
		s.failIf(broken, func(*page) bool {
			if len(s.flights) > 48 {
				crashes++
				s.restart(2*second, broken)
			}
			return len(s.flights) > 48
		})
		p := s.overload(page{cost: second}, 100)
		if s.run(5 * minute); crashes > 4 || p.busy(5*minute) < 16 {
			t.Errorf("%d crashes in five minutes, with %.1f calls at work", crashes, p.busy(5*minute))
		}
	})
}

func TestPageThatAlwaysFailsDoesNotLowerTheCeiling(t *testing.T) {
	for _, workedFor := range []time.Duration{0, 5 * second} {
		t.Run(fmt.Sprint("after ", workedFor), func(t *testing.T) {
			s := newSite(0, ms)
			good, bad := s.add(page{cost: 300 * ms, think: 300 * ms}, 40), s.add(page{cost: 300 * ms}, 10)
			breaksAt := s.now.Add(workedFor)
			s.failIf(serverError, func(p *page) bool { return p == bad && !s.now.Before(breaksAt) })
			s.run(15 * second)
			s.expectUnheld(t, good, minute)
		})
	}
}

func TestRandomErrorsDoNotLowerTheCeiling(t *testing.T) {
	for _, share := range []float64{0.02, 0.2} {
		t.Run(fmt.Sprint(share), func(t *testing.T) {
			s := newSite(0, ms)
			s.failIf(serverError, func(*page) bool { return s.random.Float64() < share })
			p := s.add(page{cost: 500 * ms, think: 500 * ms}, 40)
			s.run(minute)
			if s.run(2 * minute); p.served+p.failed < 40*120*95/100 {
				t.Errorf("%d of %d calls were sent, and one waited %v", p.served+p.failed, 40*120, p.held)
			}
		})
	}
}

func TestDeploymentDoesNotLowerTheCeilingForLong(t *testing.T) {
	for name, failure := range map[string]congestion.Outcome{"502": broken, "503": serverError} {
		t.Run(name, func(t *testing.T) {
			for _, uptime := range []time.Duration{3 * second, 30 * second, 63 * second} {
				s := newSite(0, ms)
				p := s.add(page{cost: 500 * ms, think: 500 * ms}, 40)
				s.run(uptime)
				s.restart(3*second, failure)
				s.run(25 * second)
				s.expectUnheld(t, p, 10*second)
			}
		})
	}
}

// expectNoCeiling checks that a burst starts at once.
func (s *site) expectNoCeiling(t *testing.T, p *page) {
	t.Helper()
	s.join(p, 100)
	s.run(p.think + 500*ms)
	s.expectUnheld(t, p, 2*p.cost)
}

func TestFewBrokenCallsAreNoCrash(t *testing.T) {
	for name, c := range map[string]struct{ clients, broken int }{
		"one beside another": {2, 1}, "all of a few": {2, 2}, "one worker's": {20, 5},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(0, ms)
			p := s.overload(page{cost: second}, 1)
			p.leaving = 1
			for range 2 {
				s.run(3 * second)
				for range c.clients {
					s.join(p, 1)
					s.run(20 * ms)
				}
				s.run(100 * ms)
				p.leaving = c.clients
				for _, f := range slices.Clone(s.flights[c.clients-c.broken:]) {
					s.end(f, broken)
				}
			}
			s.expectNoCeiling(t, p)
		})
	}
}

func TestRestartsAreNoCrashes(t *testing.T) {
	for name, uptimes := range map[string][]time.Duration{
		"one, just after a rise": {500 * ms}, "several, under a steady load": {30 * second, 30 * second, 30 * second},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(0, ms)
			p := s.overload(page{cost: second}, 20)
			for _, uptime := range uptimes {
				s.run(uptime)
				s.restart(2*second, broken)
			}
			s.run(3 * second)
			s.expectNoCeiling(t, p)
		})
	}
}

func TestCeilingIsUndoneIfItDoesNotPreventCrashes(t *testing.T) {
	s := newSite(0, ms)
	p := s.overload(page{cost: second}, 20)
	for range 2 {
		s.run(4 * second)
		s.restart(second, broken)
	}
	if s.run(12 * second); p.inFlight > 10 {
		t.Fatalf("%d calls are in flight after two crashes", p.inFlight)
	}
	s.restart(second, broken)
	s.run(2 * second)
	s.expectNoCeiling(t, p)
}

func TestBrokenPageThatComesInBurstsDoesNotLowerTheCeiling(t *testing.T) {
	s := newSite(0, ms)
	good := s.overload(page{cost: 100 * ms}, 1)
	s.add(page{cost: time.Hour}, 4)
	bad := s.add(page{cost: 10 * ms}, 1)
	s.failIf(serverError, func(p *page) bool { return p == bad })
	s.run(100 * ms)
	s.expectNoCeiling(t, good)
}
