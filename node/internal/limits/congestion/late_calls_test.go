package congestion_test

import (
	"testing"
	"time"
)

func TestBackendThatBecomesFarSlowerIsHeldOnlyUntilLessCompanyHasNotHelped(t *testing.T) {
	s := newSite(0, ms)
	p := s.overload(page{cost: 200 * ms}, 100)
	s.run(5 * second)
	p.cost = 4 * second
	s.run(30 * second)
	s.expectUnheld(t, p, 20*second)
}

func TestOneQuickResponseDoesNotLimitASlowKindForLong(t *testing.T) {
	s := newSite(0, ms)
	p := s.add(page{cost: 2 * ms}, 1)
	p.leaving = 1
	s.run(second)
	p.cost = 3 * second
	s.arrive(p, 10)
	s.run(6 * second)
	s.expectUnheld(t, p, 20*second)
}

func TestOccasionalLargeCallsAreNoQueue(t *testing.T) {
	s := newSite(0, ms)
	p := s.arrive(s.add(page{cost: 300 * ms}, 0), 10)
	s.run(5 * second)
	s.arrive(s.add(page{cost: 3 * second}, 0), 0.5).url = p.url
	s.expectUnheld(t, p, 2*minute)
}

func TestLimitFromLateCallsKeepsTheBackendBusy(t *testing.T) {
	s := newSite(16, 0)
	p := s.overload(page{cost: 300 * ms}, 200)
	s.run(30 * second)
	least := p.inFlight
	for range 600 {
		s.run(100 * ms)
		least = min(least, p.inFlight)
	}
	if least <= 16 {
		t.Errorf("only %d calls were in flight at 16 workers", least)
	}
}

func TestPromptShortCallsRaiseTheLimitThatTheyHaveLowered(t *testing.T) {
	s := newSite(4, 0)
	s.add(page{cost: 10 * ms, think: 200 * ms}, 10)
	p := s.overload(page{cost: 4 * second}, 6)
	s.run(30 * second)
	s.workers.size = 0
	s.join(p, 20)
	if s.run(8 * second); p.inFlight < 26 {
		t.Errorf("%d of 26 calls are in flight", p.inFlight)
	}
}

func TestCachedProbeDoesNotRaiseTheLimitWhileCallsAreLate(t *testing.T) {
	s, database := newSite(0, ms), &workers{size: 4}
	s.add(page{cost: 10 * ms, think: 100 * ms, workers: database}, 6)
	s.run(5 * second)
	p := s.add(page{cost: 3 * second, workers: database}, 6)
	s.run(400 * ms)
	s.join(p, 200)
	if s.run(second); p.inFlight > 32 {
		t.Errorf("%d calls are in flight", p.inFlight)
	}
}

func TestClonesThatSlowEachOtherAreHeld(t *testing.T) {
	s := newSite(0, ms)
	p := s.add(page{cost: second, computes: true, workers: &workers{size: 2}}, 30)
	s.run(minute)
	if s.run(time.Minute); p.took > 4*minute {
		t.Errorf("%.1f clones are in flight on average", p.took.Minutes())
	}
}
