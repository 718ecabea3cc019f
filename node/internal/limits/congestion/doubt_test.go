package congestion_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// backlog gives the workers requests that have not passed the node, and that take them the given time.
func (s *site) backlog(d time.Duration) {
	for range s.workers.size * int(d/(100*ms)) {
		s.work(&s.workers, 100*ms, func() {})
	}
}

// meanTook returns how long the page's successful calls were in the backend.
func (p *page) meanTook() time.Duration { return p.took / time.Duration(max(p.served, 1)) }

func TestFirstNodeProtectsASiteThatIsAlreadyOverloaded(t *testing.T) {
	for _, pingCost := range []time.Duration{ms, 50 * ms, 300 * ms} {
		for _, backlog := range []time.Duration{300 * ms, 1500 * ms, 8 * second} {
			t.Run(fmt.Sprintf("pings of %v behind %v", pingCost, backlog), func(t *testing.T) {
				expectMostly(t, 0, func(s *site) bool {
					s.workers.size, s.pingCost = 4, pingCost
					s.backlog(backlog)
					pages, reports := s.arrive(s.add(page{cost: 50 * ms}, 0), 2), s.arrive(s.add(page{cost: second}, 0), 12)
					s.run(30 * second)
					s.run(20 * second)
					return pages.meanTook() > 2*second || reports.busy(20*second) < 3
				})
			})
		}
	}
}

// Clients that wait for their responses keep the queue at one length, so the pings neither grow nor time out.
func TestFirstNodeFindsASteadyQueue(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		s.workers.size = 4
		s.backlog(1200 * ms)
		p := s.add(page{cost: 100 * ms}, 50)
		s.run(15 * second)
		s.run(20 * second)
		return p.meanTook() > 400*ms || p.busy(20*second) < 3.4
	})
}

func TestFirstNodeHardlyHoldsAHealthySiteWithASlowHomePage(t *testing.T) {
	for _, c := range []struct{ home, cost, most time.Duration }{
		{300 * ms, 300 * ms, second}, {second, 300 * ms, second}, {second, 3 * second, second}, {5 * second, second, second},
		{second, second, 4 * second}, {5 * second, 3 * second, 9 * second}, // these look like a queue until the drain
	} {
		s := newSite(0, c.home)
		p := s.arrive(s.add(page{cost: c.cost}, 0), 30)
		if s.run(20 * second); p.held > c.most {
			t.Errorf("%+v: a call has waited %v", c, p.held)
		}
		s.expectUnheld(t, p, 2*minute)
	}
}

func TestLongPollsDoNotProlongTheDrain(t *testing.T) {
	s := newSite(0, 5*second)
	s.add(page{cost: time.Hour}, 50)
	s.run(3 * second)
	p := s.add(page{cost: 200 * ms}, 3)
	if s.run(minute); p.held > 8*second {
		t.Errorf("a page has waited %v", p.held)
	}
}

// The probes of these sites show nothing, and the calls that the previous node has sent are still there.
func TestLimitSurvivesManyHandoffs(t *testing.T) {
	for _, size := range []int{4, 32} {
		s := newSite(size, 0)
		s.fixedPing.Took = ms
		s.overload(page{cost: 500 * ms}, 300)
		s.run(2 * minute)
		for range 5 {
			learned, heir := s.Plain.Share(congestion.Learned{}, s.now), newSite(size, 0)
			heir.now, heir.events, heir.fixedPing = s.now, nil, s.fixedPing
			heir.backlog(time.Duration(len(s.flights)) * 500 * ms / time.Duration(size))
			s = heir
			s.Plain.Share(learned, s.now)
			p := s.add(page{cost: 500 * ms}, 300)
			if s.run(20 * second); s.peak > 6*size || p.busy(20*second) < 0.8*float64(size) {
				t.Fatalf("%.1f of %d workers were busy, with up to %d calls in flight", p.busy(20*second), size, s.peak)
			}
		}
	}
}

// addPolls gives the site clients that each keep a long poll open.
func (s *site) addPolls(path string, clients int) *page {
	polls := s.add(page{cost: 25 * second, workers: new(workers)}, clients)
	polls.url = kinds.Parse("GET", path, 0)
	return polls
}

// heirOf returns a node that has adopted the limit of one with four workers and cached probes.
func heirOf(load func(*site)) *site {
	s := newSite(4, 0)
	s.fixedPing.Took = ms
	load(s)
	s.run(2 * minute)
	heir := newSite(4, 0)
	heir.now, heir.events, heir.fixedPing = s.now, nil, s.fixedPing
	heir.Plain.Share(s.Plain.Share(congestion.Learned{}, s.now), s.now)
	return heir
}

func TestCallsBehindThoseOfAPeerAreNoLongPolls(t *testing.T) {
	for _, backlog := range []time.Duration{3 * second, 6 * second, 12 * second} {
		s := heirOf(func(s *site) { s.overload(page{cost: second}, 300) })
		s.backlog(backlog)
		p := s.add(page{cost: second}, 300)
		if s.run(2 * minute); s.peak > 24 || p.busy(2*minute) < 3.2 {
			t.Errorf("behind %v, %.1f workers were busy, with up to %d calls in flight", backlog, p.busy(2*minute), s.peak)
		}
	}
}

func TestLongPollsOfAPeerPassWhileItsPagesStayLimited(t *testing.T) {
	for _, path := range []string{"/events", "/a/events"} { // the first has the shape of the page
		for _, clients := range []int{1, 200} {
			for _, backlog := range []time.Duration{0, 6 * second, 12 * second} {
				s := heirOf(func(s *site) {
					s.addPolls(path, clients)
					s.run(minute)
					s.overload(page{cost: 200 * ms}, 300)
				})
				s.backlog(backlog)
				polls, p := s.addPolls(path, clients), s.add(page{cost: 200 * ms}, 300)
				if s.run(2 * minute); s.peak > clients+24 || p.busy(2*minute) < 3.2 || polls.held > 2*second {
					t.Errorf("%d polls of %s behind %v: one has waited %v; %.1f workers were busy, with up to %d calls in flight",
						clients, path, backlog, polls.held, p.busy(2*minute), s.peak)
				}
			}
		}
	}
}

func TestPageThatResemblesThePollsOfAPeerIsLimited(t *testing.T) {
	s := heirOf(func(s *site) {
		s.addPolls("/a/events", 20)
		s.run(minute)
		s.overload(page{cost: 200 * ms}, 300)
	})
	s.addPolls("/a/events", 20)
	s.add(page{cost: 200 * ms}, 20)
	p := s.add(page{cost: 200 * ms}, 1) // "/a/b"
	s.run(20 * second)
	s.join(p, 300)
	if s.run(minute); s.peak > 60 {
		t.Errorf("there were up to %d calls in flight", s.peak)
	}
}

func TestPagesThatAreSlowerThanAPeersKeepTheWorkersBusy(t *testing.T) {
	s := heirOf(func(s *site) { s.overload(page{cost: 100 * ms}, 300) })
	p := s.add(page{cost: 2 * second}, 300)
	if s.run(minute); s.peak > 24 || p.busy(minute) < 3.2 {
		t.Errorf("%.1f workers were busy, with up to %d calls in flight", p.busy(minute), s.peak)
	}
}

func TestOldLimitOfAPeerIsIgnored(t *testing.T) {
	s := newSite(0, ms)
	s.Plain.Share(congestion.Learned{Ping: ms, Limit: 2, At: s.now.Add(-minute)}, s.now)
	s.expectUnheld(t, s.add(page{cost: second}, 8), 5*second)
}

func TestPingOfAPeerSparesASlowSiteTheDrain(t *testing.T) {
	s := newSite(0, second)
	p := s.arrive(s.add(page{cost: second}, 0), 30)
	s.run(1100 * ms)
	s.Plain.Share(congestion.Learned{Ping: second, At: s.now}, s.now)
	if s.run(20 * second); p.held > second {
		t.Errorf("a call has waited %v", p.held)
	}
}

func TestPingFromBeforeADeployThrottlesNoHealthySite(t *testing.T) {
	s := newSite(0, 400*ms)
	p := s.arrive(s.add(page{cost: second}, 0), 15)
	s.run(500 * ms)
	s.Plain.Share(congestion.Learned{Ping: 20 * ms, At: s.now}, s.now)
	if s.run(30 * second); p.held > second {
		t.Errorf("a call has waited %v", p.held)
	}
}
