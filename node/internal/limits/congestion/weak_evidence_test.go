package congestion_test

import (
	"math/rand/v2"
	"testing"
	"time"
)

// expectMostly plays a site without a limit of workers with 20 seeds, of which the given number may be harmed.
func expectMostly(t *testing.T, most int, isHarmed func(*site) bool) {
	t.Helper()
	harmed := 0
	for seed := range uint64(20) {
		s := newSite(0, ms)
		if s.random = rand.New(rand.NewPCG(seed, 7)); isHarmed(s) {
			harmed++
		}
	}
	if harmed > most {
		t.Errorf("%d of 20 runs were harmed, want at most %d", harmed, most)
	}
}

// varyPings makes each ping take a random time in a range, at any load.
func (s *site) varyPings(from, to time.Duration) {
	s.pingCost, s.pingNoise = from, to-from
}

func TestUnevenPingsHoldNothingAtASiteWithRoom(t *testing.T) {
	for name, load := range map[string]func(*site) *page{
		"calls that wait": func(s *site) *page { return s.arrive(s.add(page{cost: 3 * second}, 0), 10) },
		"pollers":         func(s *site) *page { return s.add(page{cost: 8 * second, spread: 0.5, think: 100 * ms}, 15) },
		"streamed chats":  func(s *site) *page { return s.add(page{cost: 20 * second, think: 10 * second}, 100) },
	} {
		t.Run(name, func(t *testing.T) {
			expectMostly(t, 0, func(s *site) bool {
				s.pingCost = 10 * ms
				s.arrive(s.add(page{cost: 50 * ms}, 0), 2)
				s.run(5 * second)
				s.varyPings(10*ms, 180*ms)
				p := load(s)
				s.run(30 * second)
				return p.held > second
			})
		})
	}
}

func TestBurstAtAnIdleSiteDoesNotWaitLongForAPing(t *testing.T) {
	s := newSite(0, 60*ms)
	p := s.add(page{cost: minute}, 1)
	s.run(200 * ms)
	s.join(p, 15)
	if s.run(5 * second); p.held > 500*ms {
		t.Errorf("a call has waited %v", p.held)
	}
}

func TestUnevenPingsLeaveAnOverloadedPoolBusy(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		s.varyPings(5*ms, 180*ms)
		_, reports := s.crawl(&workers{size: 10})
		return reports.busy(20*second) < 8
	})
}

func TestUnevenPingsLeaveOverloadedWorkersBusy(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		s.workers.size = 10
		s.varyPings(10*ms, 150*ms)
		_, reports := s.crawl(&s.workers)
		return reports.busy(20*second) < 7 || s.peak > 40
	})
}

func TestLimitRecoversFromAStallBesideUnevenPings(t *testing.T) {
	expectMostly(t, 3, func(s *site) bool {
		s.pingCost = 10 * ms
		p := s.overload(page{cost: second}, 6)
		s.pingCost = 600 * ms
		s.join(p, 24)
		s.run(5 * second)
		s.varyPings(10*ms, 180*ms)
		s.run(15 * second)
		return s.secondsHeld(p, 60) > 3
	})
}

func TestSlowerDependencyIsHeldOnlyBriefly(t *testing.T) {
	for name, spread := range map[string]float64{"even": 0, "uneven": 0.3} {
		t.Run(name, func(t *testing.T) {
			expectMostly(t, 0, func(s *site) bool {
				p := s.arrive(s.add(page{cost: 300 * ms, spread: spread}, 0), 15)
				s.run(10 * second)
				p.cost = 2 * second
				s.run(30 * second)
				return p.held > 2*second
			})
		})
	}
}

func TestSlowerPoolStaysBusyBesideOtherCalls(t *testing.T) {
	expectMostly(t, 1, func(s *site) bool {
		s.add(page{cost: second}, 3)
		p := s.overload(page{cost: 300 * ms, workers: &workers{size: 15}}, 60)
		s.run(second)
		p.cost *= 5
		s.run(40 * second)
		s.run(20 * second)
		return p.busy(20*second) < 12
	})
}

// crawl asks for three times the reports that a pool can serve, beside a few pages. The tallies cover the last 20 of 35 seconds.
func (s *site) crawl(pool *workers) (pages, reports *page) {
	pages = s.arrive(s.add(page{cost: 50 * ms, workers: pool}, 0), 2)
	s.run(6 * second)
	reports = s.arrive(s.add(page{cost: second, workers: pool}, 0), 3*float64(pool.size))
	s.run(15 * second)
	s.run(20 * second)
	return pages, reports
}

func TestLuckyCallsDoNotHideTheQueueOfAnUnfairPool(t *testing.T) {
	for name, pool := range map[string]workers{"one in seven": {size: 6, lucky: 1.0 / 7}, "random order": {size: 6, shuffles: true}} {
		t.Run(name, func(t *testing.T) {
			expectMostly(t, 2, func(s *site) bool {
				own := pool
				s.crawl(&own)
				return s.peak > 30
			})
		})
	}
}

func TestOccasionalLatePingsDoNotTakeOverTheLimitOfAPool(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		s.pingCost = 0
		s.cyclePings(ms, ms, ms, ms, ms, ms, ms, ms, ms, ms, ms, 80*ms)
		s.crawl(&workers{size: 10, lucky: 0.05})
		return s.peak > 40
	})
}

func TestSlowerDependencyBesideOtherCallsIsSoonUnheld(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		others := s.arrive(s.add(page{cost: 600 * ms}, 0), 15)
		p := s.arrive(s.add(page{cost: 300 * ms, spread: 0.2}, 0), 5)
		s.run(10 * second)
		p.cost = 1200 * ms
		return s.secondsHeld(others, 40) > 15
	})
}

func TestSlowerDependencyWithSomePromptCallsIsSoonUnheld(t *testing.T) {
	expectMostly(t, 0, func(s *site) bool {
		p := s.arrive(s.add(page{cost: 150 * ms, spread: 0.6}, 0), 15)
		s.run(10 * second)
		p.cost = 900 * ms
		return s.secondsHeld(p, 40) > 10
	})
}

func TestBacklogDoesNotFloodAPoolThatHasBecomeSlower(t *testing.T) {
	expectMostly(t, 1, func(s *site) bool {
		pool := &workers{size: 12}
		others, p := s.add(page{cost: second, workers: pool}, 1), s.add(page{cost: 400 * ms, workers: pool}, 1)
		s.run(10 * second)
		s.arrive(others, 15)
		s.arrive(p, 15)
		s.run(15 * second)
		p.cost *= 5
		s.run(40 * second)
		return s.peak > 100
	})
}
