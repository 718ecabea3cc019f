package congestion_test

import (
	"testing"
	"time"
)

func TestSlowReadersNeedNoSlotAndCostNothing(t *testing.T) {
	s := newSite(4, ms)
	films := s.add(page{cost: 2 * ms}, 1) // a request for a range
	films.leaving = 1
	s.run(second)
	films.download = 20 * second
	s.arrive(films, 4)
	if s.expectUnheld(t, films, minute); films.work > second || !s.flights[0].Exempt() {
		t.Errorf("%d downloads have cost %v", films.served, films.work)
	}
}

func TestPagesAreServedBesideAnImpatientScript(t *testing.T) {
	for _, cost := range []time.Duration{3 * second, 8 * second} {
		s, database := newSite(0, ms), &workers{size: 4}
		pages := s.add(page{cost: 20 * ms, think: second, workers: database}, 10)
		s.run(5 * second)
		s.add(page{cost: cost, workers: database, patience: 2 * second}, 8)
		s.run(4 * cost)
		if s.run(minute); pages.served < 570 {
			t.Errorf("%d of about 590 pages were served beside exports of %v", pages.served, cost)
		}
	}
}

// The sender of a webhook may leave early, and still rely on the work.
func TestImpatientClientsAreNotHeldAtABackendWithRoom(t *testing.T) {
	s := newSite(0, ms)
	p := s.add(page{cost: 3 * second, patience: 2 * second}, 8)
	s.run(10 * second)
	if s.run(minute); p.held > 100*ms {
		t.Errorf("a call has waited %v", p.held)
	}
}

func TestAbandonedCallCostsTheTimeThatItRan(t *testing.T) {
	s := newSite(0, ms)
	p := s.add(page{cost: 8 * second, patience: 2 * second}, 8)
	s.add(page{cost: 20 * ms, think: second}, 4)
	s.run(second)
	first := s.flights[0]
	s.run(20 * second)
	if cost := s.describe(p).Cost; cost < 6*second || first.Result.Work < 6*second {
		t.Errorf("the kind costs %v, and its first call has cost %v", cost, first.Result.Work)
	}
}

func TestAbandonedCallsShowAQueue(t *testing.T) {
	s := newSite(4, 0)
	p := s.overload(page{cost: 300 * ms, patience: 700 * ms}, 60)
	s.run(minute)
	if s.run(20 * second); p.busy(20*second) < 2 {
		t.Errorf("%d calls were served, and %d abandoned", p.served, p.failed)
	}
}
