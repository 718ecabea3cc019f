package congestion_test

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestCallsThatOnlyWaitAreServedBesideABusyEventLoop(t *testing.T) {
	withAndWithoutPings(t, 1, func(t *testing.T, s *site) {
		calls := s.arrive(s.add(page{cost: 500 * ms, workers: new(workers), async: true}, 0), 30)
		s.arrive(s.add(page{cost: 100 * ms}, 0), 7)
		if held := s.secondsHeld(calls, 300); held > 30 {
			t.Errorf("calls were held in %d of 300 seconds", held)
		}
	})
}

func TestKindGetsItsLimitBackAfterAStall(t *testing.T) {
	s := newSite(0, ms)
	p := s.overload(page{cost: second}, 60)
	s.run(10 * second)
	p.cost = 4 * second
	s.run(8 * second)
	p.cost = second
	s.run(6 * second)
	s.expectUnheld(t, p, 10*second)
}

func TestBurstsOfRendersRarelyHoldCallsThatOnlyWait(t *testing.T) {
	harmed := 0
	for seed := range uint64(100) {
		s := newSite(1, ms)
		s.random = rand.New(rand.NewPCG(seed, 5))
		calls, renders := s.add(page{cost: 500 * ms, workers: new(workers), async: true}, 0), s.add(page{cost: 100 * ms}, 0)
		s.arrive(calls, 1)
		s.arrive(renders, 1)
		s.run(5 * second)
		s.arrive(calls, 29)
		s.arrive(renders, 6)
		if s.run(20 * second); calls.held > second {
			harmed++
		}
	}
	if harmed > 14 {
		t.Errorf("calls were held for over a second in %d of 100 runs", harmed)
	}
}

func TestLongPollsDoNotInflateTheLimit(t *testing.T) {
	s := newSite(4, ms)
	s.add(page{cost: time.Hour, workers: new(workers)}, 30)
	p := s.overload(page{cost: 100 * ms}, 2)
	s.run(6 * second)
	s.join(p, 60)
	s.run(6 * second)
	s.expectFit(t, p, 4)
}

func TestBusyEventLoopStaysUnheld(t *testing.T) {
	s := newSite(1, ms)
	calls := s.arrive(s.add(page{cost: 500 * ms, workers: new(workers), async: true}, 0), 30)
	s.arrive(s.add(page{cost: 100 * ms}, 0), 7)
	s.run(10 * minute)
	if held := s.secondsHeld(calls, 600); held > 10 {
		t.Errorf("calls were held in %d of 600 seconds", held)
	}
}

// secondsHeld runs the site, and counts the seconds in which a call of the page has waited for over half a second.
func (s *site) secondsHeld(p *page, seconds int) (held int) {
	for range seconds {
		if s.run(second); p.held > 500*ms {
			held++
		}
	}
	return held
}

// undoDecrease returns a site with room, whose pings have been late for no reason.
func undoDecrease() (*site, *page) {
	s := newSite(0, 0)
	s.fixedPing.Took = ms
	p := s.overload(page{cost: 500 * ms}, 30)
	s.run(3 * second)
	s.fixedPing.Took = 300 * ms
	s.join(p, 200)
	s.run(4 * second)
	return s, p
}

func TestPingsCountAgainIfTheBackendStaysBusy(t *testing.T) {
	s, p := undoDecrease()
	s.workers.size, s.pingCost = 40, ms
	s.run(15 * second)
	if s.run(5 * second); p.took > 50*5*second {
		t.Errorf("%.0f calls are in flight at 40 workers", p.took.Seconds()/5)
	}
}

func TestOnePromptPingRaisesALimitThatWasWrong(t *testing.T) {
	s, p := undoDecrease()
	s.cyclePings(ms, 200*ms)
	s.run(4 * second)
	s.expectUnheld(t, p, 5*second)
}

func TestCallsThatAreFasterThanUsualDoNotInflateTheLimit(t *testing.T) {
	s := newSite(4, ms)
	p := s.overload(page{cost: 2 * second, workers: new(workers)}, 1)
	p.cost, p.workers = 450*ms, nil
	s.join(p, 200)
	s.run(6 * second)
	if s.run(10 * second); s.peak > 8 {
		t.Errorf("%d calls were in flight", s.peak)
	}
}

func TestFewCallsThatOnlyWaitAreMostlyUnheldBesideShortRenders(t *testing.T) {
	for pingCost, most := range map[time.Duration]int{ms: 90, 0: 40} {
		s := newSite(1, pingCost)
		calls := s.arrive(s.add(page{cost: 1500 * ms, workers: new(workers), async: true}, 0), 1.5)
		s.arrive(s.add(page{cost: 100 * ms}, 0), 8)
		if held := s.secondsHeld(calls, 600); held > most {
			t.Errorf("with pings of %v, calls were held in %d of 600 seconds", pingCost, held)
		}
	}
}

func TestCallsThatOnlyWaitAreServedBesideLongRenders(t *testing.T) {
	expectMostly(t, 5, func(s *site) bool {
		s.workers.size = 1
		calls := s.arrive(s.add(page{cost: second, workers: new(workers), async: true}, 0), 15)
		s.run(8 * second)
		renders := s.add(page{cost: 200 * ms, think: 4 * second, relay: 4 * ms}, 0)
		for i := range 160 { // 85 % of the loop's time
			renders.leaving++
			s.after(time.Duration(i)*235*ms, func() { s.join(renders, 1) })
		}
		s.run(37 * second)
		return calls.held > 2*second
	})
}

// The renders take half as long as the calls, so they are not short.
func TestHalfIdleEventLoopKeepsItsThroughput(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		s.workers.size = 1
		calls := s.arrive(s.add(page{cost: 300 * ms, workers: new(workers), async: true}, 0), 20)
		s.arrive(s.add(page{cost: 150 * ms}, 0), 4)
		s.run(minute)
		return calls.held > 8*second
	})
}
