package congestion_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

const (
	second = time.Second
	minute = time.Minute
)

// withAndWithoutPings runs a test against two backends with the given number of workers.
func withAndWithoutPings(t *testing.T, size int, test func(*testing.T, *site)) {
	t.Helper()
	t.Run(fmt.Sprintf("%d workers with pings", size), func(t *testing.T) { test(t, newSite(size, ms)) })
	t.Run(fmt.Sprintf("%d workers without pings", size), func(t *testing.T) { test(t, newSite(size, 0)) })
}

// overload gives a site some seconds of light use, and then many clients.
func (s *site) overload(p page, clients int) *page {
	added := s.add(p, 1)
	s.run(10 * p.cost)
	s.join(added, clients-1)
	return added
}

// expectFit checks that the page keeps the workers busy, without a long queue in the backend.
func (s *site) expectFit(t *testing.T, p *page, size int) {
	t.Helper()
	d := max(20*second, 20*p.cost)
	s.run(d)
	busy, inFlight := p.busy(d), p.took.Seconds()/d.Seconds()
	if busy < 0.85*float64(size) || inFlight > float64(2*size+4) {
		t.Errorf("%.1f of %d workers are busy, with %.1f calls in flight: %s", busy, size, inFlight, s.Plain.Explain())
	}
}

// expectUnheld checks that no call of the page waits at the node.
func (s *site) expectUnheld(t *testing.T, p *page, d time.Duration) {
	t.Helper()
	if s.run(d); p.held > 100*ms || p.served == 0 {
		t.Errorf("%d calls were served, and one waited %v, with up to %d in flight: %s", p.served, p.held, s.peak, s.Plain.Explain())
	}
}

func TestPlainLimitFindsTheNumberOfWorkers(t *testing.T) {
	for _, size := range []int{1, 4, 32} {
		withAndWithoutPings(t, size, func(t *testing.T, s *site) {
			p := s.overload(page{cost: 300 * ms}, 200)
			s.run(30 * second)
			s.expectFit(t, p, size)
		})
	}
}

func TestPlainLimitFindsTheNumberOfWorkersWhenItStartsUnderOverload(t *testing.T) {
	for _, size := range []int{2, 16} {
		withAndWithoutPings(t, size, func(t *testing.T, s *site) {
			p := s.add(page{cost: 300 * ms}, 200)
			s.run(minute)
			s.expectFit(t, p, size)
		})
	}
}

func TestPlainLimitFollowsABackendThatGrowsOrShrinks(t *testing.T) {
	for _, sizes := range [][2]int{{4, 32}, {32, 4}} {
		withAndWithoutPings(t, sizes[0], func(t *testing.T, s *site) {
			p := s.overload(page{cost: 300 * ms}, 200)
			s.run(30 * second)
			s.workers.size = sizes[1]
			s.run(30 * second)
			s.expectFit(t, p, sizes[1])
		})
	}
}

func TestUnlimitedBackendIsNotThrottled(t *testing.T) {
	for name, ping := range map[string]congestion.PingResult{
		"prompt pings": {Took: ms}, "slow pings": {Took: 1200 * ms}, "failing pings": {}, "no pings": {Ineligible: true},
	} {
		for _, cost := range []time.Duration{300 * ms, 3 * second} {
			t.Run(fmt.Sprint(name, " ", cost), func(t *testing.T) {
				s := newSite(0, 0)
				s.fixedPing = ping
				p := s.add(page{cost: cost}, 100)
				if s.run(2 * second); ping.Ineligible { // only responses raise the limit of someone else's backend
					s.run(3 * cost)
				}
				s.expectUnheld(t, p, 15*second)
			})
		}
	}
}

func TestUnevenDurationsAreNotTakenForAQueue(t *testing.T) {
	withAndWithoutPings(t, 0, func(t *testing.T, s *site) {
		p := s.overload(page{cost: 500 * ms, spread: 1}, 60)
		s.run(5 * second)
		s.expectUnheld(t, p, 2*minute)
	})
}

func TestSlowDependencyLimitsOnlyItsOwnKind(t *testing.T) {
	for _, others := range []int{4, 20, 80} {
		t.Run(fmt.Sprint(others, " other clients"), func(t *testing.T) {
			withAndWithoutPings(t, 0, func(t *testing.T, s *site) {
				other := s.add(page{cost: 400 * ms, think: 400 * ms}, others)
				dependent := s.overload(page{cost: 400 * ms, workers: &workers{size: 4}}, 100)
				s.run(40 * second)
				s.expectFit(t, dependent, 4)
				s.expectUnheld(t, other, 20*second)
			})
		})
	}
}

func TestShortCallsPassAFullLimit(t *testing.T) {
	withAndWithoutPings(t, 4, func(t *testing.T, s *site) {
		static := s.add(page{cost: 2 * ms, think: 200 * ms, workers: new(workers)}, 6)
		p := s.overload(page{cost: second}, 60)
		s.run(minute)
		s.expectFit(t, p, 4)
		s.expectUnheld(t, static, 20*second)
	})
}

func TestBackendThatBecomesSlowerAtAnyConcurrencyGetsItsLimitBack(t *testing.T) {
	withAndWithoutPings(t, 0, func(t *testing.T, s *site) {
		p := s.overload(page{cost: 200 * ms}, 40)
		s.run(5 * second)
		p.cost *= 10
		s.run(minute)
		s.expectUnheld(t, p, 20*second)
	})
}

func TestLagOfTheNodeIsNotBlamedOnTheBackend(t *testing.T) {
	withAndWithoutPings(t, 0, func(t *testing.T, s *site) {
		p := s.overload(page{cost: 100 * ms}, 40)
		s.run(5 * second)
		s.lag = 200 * ms
		s.expectUnheld(t, p, 20*second)
	})
}

func TestLimitsAreForgottenAfterAMinuteWithoutUse(t *testing.T) {
	withAndWithoutPings(t, 2, func(t *testing.T, s *site) {
		p := s.overload(page{cost: 300 * ms}, 30)
		s.run(30 * second)
		if basis := s.Plain.Basis(s.now); basis != congestion.OtherLimit {
			t.Errorf("the basis under overload is %v", basis)
		}
		p.leaving = 30
		s.run(10*second + minute)
		if basis := s.Plain.Basis(s.now); basis == congestion.OtherLimit {
			t.Error("the limit still rests on evidence")
		}
		s.join(p, congestion.Initial)
		if s.run(ms); s.peak < congestion.Initial {
			t.Errorf("%d calls of a new burst have started", s.peak)
		}
	})
}

func TestBurstOfClonesIsHeldAlthoughPingsArePrompt(t *testing.T) {
	s := newSite(0, ms)
	s.add(page{cost: time.Hour, computes: true}, 200)
	if s.run(30 * second); s.peak == 0 || s.peak > 4 {
		t.Errorf("%d clones are in flight", s.peak)
	}
}

func TestFetchPassesTwoLongClonesOnlyIfItMayBeSmall(t *testing.T) {
	for _, c := range []struct {
		repository      string
		updates, passes bool
	}{{"/large", false, false}, {"/large", true, true}, {"/small", false, true}} {
		s := newSite(0, ms)
		s.add(page{cost: time.Hour, computes: true}, 2).url = kinds.GitFetch(kinds.Parse("POST", "/large", 0), false)
		s.run(second)
		fetch := s.add(page{cost: 100 * ms, computes: true}, 1)
		fetch.url = kinds.GitFetch(kinds.Parse("POST", c.repository, 0), c.updates)
		if s.run(second); fetch.served > 0 != c.passes {
			t.Errorf("%+v: %d fetches were served", c, fetch.served)
		}
	}
}

func TestHugeBurstWaitsForResponsesWhilePingsShowNothing(t *testing.T) {
	for ping, want := range map[congestion.PingResult]int{{}: 128, {Took: 200 * ms}: 128, {Ineligible: true}: 32} {
		s := newSite(0, 0)
		s.fixedPing = ping
		s.add(page{cost: time.Hour}, 1000)
		if s.run(4 * second); s.peak != want {
			t.Errorf("%+v: %d calls are in flight, want %d", ping, s.peak, want)
		}
	}
}
