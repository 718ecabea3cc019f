package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"
)

const pageTime = 20 * time.Millisecond

// pageLoads records how long pages take.
type pageLoads struct {
	mu    sync.Mutex
	times []time.Duration
}

func (p *pageLoads) load(s *site, user string) {
	start := time.Now()
	<-s.call(user, pageTime, time.Hour).done
	p.mu.Lock()
	defer p.mu.Unlock()
	p.times = append(p.times, time.Since(start))
}

func (p *pageLoads) p90() time.Duration {
	slices.Sort(p.times)
	return p.times[len(p.times)*9/10]
}

// users starts n clients of plain calls.
func (s *site) users(name string, n int, client func(user string, random *rand.Rand)) {
	for i := range uint64(n) {
		s.clients.Go(func() { client(fmt.Sprint(name, i), rand.New(rand.NewPCG(i, 0))) })
	}
}

// browse starts six regulars, who load a page about once a second.
func (s *site) browse() *pageLoads {
	s.kind.Plain = true
	var pages pageLoads
	s.users("regular", 6, func(user string, random *rand.Rand) {
		for range 40 {
			pages.load(s, user)
			time.Sleep(time.Duration(500+random.IntN(1000)) * time.Millisecond)
		}
	})
	time.Sleep(5 * time.Second)
	return &pages
}

func TestSwarmDoesNotDelayRegulars(t *testing.T) {
	withSite(t, 10_000, func(t *testing.T, s *site) {
		pages := s.browse()
		s.users("agent", 225, func(user string, _ *rand.Rand) {
			for _, work := range []time.Duration{pageTime, callTime, callTime} {
				<-s.call(user, work, time.Hour).done
				time.Sleep(time.Millisecond)
			}
		})
		s.clients.Wait()
		if p90, worst := pages.p90(), slices.Max(pages.times); p90 > 600*time.Millisecond || worst > 2*time.Second {
			t.Errorf("the regulars' p90 is %v, and their slowest page took %v", p90, worst)
		}
	})
}

func TestRushOfVisitorsPassesHeavyUsers(t *testing.T) {
	withSite(t, 10_000, func(t *testing.T, s *site) {
		s.browse()
		s.users("heavy", 20, func(user string, _ *rand.Rand) {
			for range 25 {
				<-s.call(user, callTime, time.Hour).done
				time.Sleep(time.Millisecond)
			}
		})
		time.Sleep(30 * time.Second) // they are no strangers by then
		var first pageLoads
		s.users("visitor", 100, func(user string, _ *rand.Rand) { first.load(s, user) })
		s.clients.Wait()
		if p90 := first.p90(); p90 > 3*time.Second {
			t.Errorf("the visitors' p90 is %v", p90)
		}
	})
}
