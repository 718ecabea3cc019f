package congestion_test

import (
	"testing"
	"time"
)

func TestLongPollsPassAFullLimit(t *testing.T) {
	withAndWithoutPings(t, 4, func(t *testing.T, s *site) {
		polls := s.add(page{cost: 25 * second, workers: new(workers)}, 50)
		p := s.overload(page{cost: 300 * ms}, 60)
		s.run(minute)
		s.expectFit(t, p, 4)
		if s.expectUnheld(t, polls, minute); polls.work > polls.took/10 {
			t.Errorf("the polls have taken %v, of which %v count as work", polls.took, polls.work)
		}
	})
}

func TestLongReportsAreNotTakenForPolls(t *testing.T) {
	withAndWithoutPings(t, 4, func(t *testing.T, s *site) {
		s.add(page{cost: 20 * ms, think: second}, 2)
		reports := s.overload(page{cost: 8 * second}, 60)
		s.run(3 * minute)
		s.expectFit(t, reports, 4)
		if reports.work < reports.took/2 {
			t.Errorf("the reports have taken %v, of which %v count as work", reports.took, reports.work)
		}
	})
}

func TestPollsAreNotHeldWhenTheirEventsStop(t *testing.T) {
	s := newSite(0, ms)
	polls := s.add(page{cost: 300 * ms}, 40)
	s.run(10 * second)
	polls.cost = 25 * second
	s.expectUnheld(t, polls, 2*minute)
}

func TestPollNeedsNoSlotOnceACallOfItsKindHasPassedIt(t *testing.T) {
	s := newSite(0, ms)
	p := s.add(page{cost: 100 * ms, think: second}, 2)
	s.run(5 * second)
	s.add(page{cost: time.Hour}, 1).url = p.url
	if s.run(10 * second); !s.flights[0].Exempt() {
		t.Error("the poll holds a slot")
	}
}

func TestSupposedPollsCostTheirTimeOnceTheirKindQueues(t *testing.T) {
	s := newSite(0, ms)
	s.add(page{cost: 20 * ms, think: second}, 2)
	reports := s.overload(page{cost: 8 * second, workers: &workers{size: 4}}, 30)
	s.run(2 * minute)
	if s.run(minute); reports.work < reports.took/2 {
		t.Errorf("the reports have taken %v, of which %v count as work", reports.took, reports.work)
	}
}

func TestSupposedPollsNeedSlotsOnceNothingElseFits(t *testing.T) {
	s, database := newSite(0, ms), &workers{size: 4}
	s.add(page{cost: 2 * ms, think: 50 * ms, workers: database}, 10)
	s.add(page{cost: time.Hour, workers: database}, 3)
	s.run(10 * second)
	report := s.flights[0]
	if !report.Exempt() {
		t.Fatal("the report does not look like a poll")
	}
	s.add(page{cost: second, workers: database}, 3)
	revoked := false
	for range 100 {
		s.run(100 * ms)
		revoked = revoked || !report.Exempt()
	}
	if !revoked {
		t.Error("the report still counts as a poll")
	}
}

func TestCachedProbeShowsNoRoomWhileCallsAreLate(t *testing.T) {
	s, database := newSite(0, ms), &workers{size: 4}
	s.add(page{cost: 20 * ms, think: second, workers: database}, 10)
	s.run(5 * second)
	s.add(page{cost: time.Hour, workers: database}, 6)
	s.run(3 * second)
	s.arrive(s.pages[0], 5)
	if s.run(3 * second); s.flights[0].Exempt() {
		t.Error("a call that blocks the others counts as a poll")
	}
}

func TestNewPollsStayUnheldWhenAnOverloadBegins(t *testing.T) {
	expectMostly(t, 1, func(s *site) bool {
		s.workers.size, s.pingCost = 4, 4*ms
		polls := s.add(page{cost: 7 * second, workers: new(workers), think: 5 * second}, 20)
		polls.think = 0
		s.run(8 * second)
		s.arrive(s.add(page{cost: 400 * ms}, 0), 30)
		s.run(22 * second)
		return polls.held > 2*second
	})
}
