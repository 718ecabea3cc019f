package fairtree_test

import (
	"fmt"
	"slices"
	"testing"
)

func TestStrangersTogetherGetNoMoreThanKnownUsers(t *testing.T) {
	for name, invent := range map[string]func(s *server, c *call, n uint64){
		"addresses":               func(_ *server, c *call, n uint64) { c.User = userID(n) },
		"addresses, 8 calls each": func(_ *server, c *call, n uint64) { c.User = userID(100 + n/8) },
		"addresses and priority":  func(_ *server, c *call, n uint64) { c.User, c.Rank = userID(n), int(n%3) },
		"cookies":                 func(_ *server, c *call, n uint64) { c.Cookies = c.Cookies.Add(fmt.Sprint("id=", n)) },
		"everything": func(s *server, c *call, n uint64) {
			s.SetCookies("", []string{fmt.Sprint("id=", n/3*3)})
			c.User, c.Browser, c.URL, c.Cookies = userID(n), n%2 == 0, n%5/4*n, c.Cookies.Add(fmt.Sprint("id=", n))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, kind, n := newServer(4), kindOf(100*ms), uint64(1000)
			a, b, crawler := s.stranger(1, kind), s.stranger(2, kind), s.stranger(3, kind)
			crawler.vary = func(c *call) { n++; invent(s, c, n) }
			s.loop(10, a, b)
			s.run(10 * second)
			s.loop(40, crawler)
			s.run(10 * second)
			s.run(minute)
			expectRatio(t, crawler.used, a.used+b.used, 0.3, 1.1)
		})
	}
}

func TestFirstVisitorPassesACrawlerOfAnotherKind(t *testing.T) {
	s, n := newServer(4), uint64(0)
	crawler, visitor := s.stranger(0, kindOf(200*ms)), s.stranger(0, kindOf(100*ms))
	crawler.vary = func(c *call) { n++; c.User = userID(n) }
	visitor.vary = crawler.vary
	s.every(15*ms, crawler)
	s.every(second, visitor)
	if s.run(30 * second); len(visitor.waits) < 30 || slices.Max(visitor.waits) > 400*ms {
		t.Errorf("the visitors have waited %v", visitor.waits)
	}
}

func TestFirstVisitorPassesACrawlerThatRepeatsItself(t *testing.T) {
	const pages, crawledKinds = 500, 20
	s, n := newServer(4), uint64(0)
	newAddress := func(c *call) { n++; c.User = userID(n) }
	for k := range uint64(crawledKinds) {
		crawler, page := s.stranger(0, kindOf(200*ms)), k
		crawler.vary = func(c *call) { newAddress(c); page += crawledKinds; c.URL = 1 + page%pages }
		crawler.timeout = 8 * second
		s.every(330*ms, crawler)
	}
	visitor := s.stranger(0, kindOf(500*ms))
	visitor.vary = newAddress
	s.every(second, visitor)
	s.run(5 * minute)
	if s.run(minute); len(visitor.waits) < 59 || slices.Max(visitor.waits) > second {
		t.Errorf("the visitors have waited %v", visitor.waits)
	}
}

func TestPagesPassACrawlerThatReusesItsAddresses(t *testing.T) {
	for _, addresses := range []uint64{30, 100, 1000} {
		s, page, n := newServer(4), kindOf(50*ms), uint64(0)
		crawler, visitor, member := s.stranger(0, kindOf(500*ms)), s.stranger(0, page), s.stranger(1, page)
		crawler.vary = func(c *call) { n++; c.User, c.URL = userID(2+n%addresses), n }
		changeAddresses(visitor)
		s.every(50*ms, crawler)
		s.every(500*ms, visitor)
		s.every(500*ms, member)
		s.run(2 * minute)
		if waits := slices.Concat(visitor.waits, member.waits); len(waits) < 470 || slices.Max(waits) > second {
			t.Errorf("%d addresses: %d of 480 pages have started, after up to %v", addresses, len(waits), slices.Max(waits))
		}
	}
}

func TestStrangersWeighAsMuchAsAllKnownUsersWhoWait(t *testing.T) {
	s, kind := newServer(4), kindOf(100*ms)
	for user := range uint64(5) {
		s.named(user, kind)
	}
	visitors := s.stranger(0, kind)
	changeAddresses(visitors)
	s.loop(10, s.clients...)
	s.run(minute)
	expectRatio(t, visitors.used, 4*minute, 0.45, 0.55)
}

// Each of these strangers is one among many who ask for the same URL, and gets a part of the time of its own.
func TestStrangersWhoStandOutFromACrowd(t *testing.T) {
	for name, prepare := range map[string]func(*server, *client){
		"browser": func(_ *server, c *client) { c.Browser = true },
		"busy":    func(s *server, c *client) { s.send(c, 5) },
	} {
		t.Run(name, func(t *testing.T) {
			s, kind := newServer(1), kindOf(100*ms)
			crowd, one := s.stranger(0, kind), s.stranger(1, kind)
			changeAddresses(crowd)
			s.loop(50, crowd)
			s.run(minute)
			prepare(s, one)
			s.send(one, 5)
			if s.run(second); len(one.started) != 5 {
				t.Errorf("%d of 5 calls have started", len(one.started))
			}
		})
	}
}

func TestStrangersWhoHaveHadAResponseFinishTheirVisits(t *testing.T) {
	s, kind, n := newServer(1), kindOf(10*ms), uint64(0)
	crowd, shoppers := s.stranger(0, kind), s.stranger(0, kind)
	changeAddresses(crowd)
	shoppers.vary = func(c *call) { n++; c.User = userID(n % 100) }
	s.send(shoppers, 100)
	s.run(2 * second)
	s.send(crowd, 100)
	s.send(shoppers, 100)
	s.run(second)
	expectRatio(t, shoppers.used, crowd.used, 3.5, 4.5)
}

func TestStrangerBecomesKnownWhileItsBacklogWaits(t *testing.T) {
	s, kind := newServer(1), kindOf(100*ms)
	script, a, b := s.stranger(1, kind), s.named(2, kind), s.named(3, kind)
	s.send(script, 1000)
	s.loop(5, a, b)
	s.run(20 * second)
	s.run(minute)
	expectRatio(t, script.used, a.used, 0.9, 1.1)
}

func TestOnlyASuccessMakesAStrangerKnown(t *testing.T) {
	for _, served := range []bool{false, true} {
		s, kind := newServer(1), kindOf(100*ms)
		crowd, user, next := s.stranger(0, kind), s.stranger(1, kind), s.named(2, kind)
		first := new(user.call)
		s.Start(first, ms, s.now)
		s.End(first, ms, served, true, s.now)
		changeAddresses(crowd)
		s.loop(5, crowd)
		s.run(minute)
		s.Start(new(next.call), second, s.now)
		s.send(next, 1)
		if s.send(user, 1); served {
			next = user
		}
		s.expectNext(t, next)
	}
}

func TestFormerPopularityFades(t *testing.T) {
	s, kind := newServer(1), kindOf(ms)
	crawler, visitor := s.stranger(0, kind), s.stranger(0, kind)
	changeAddresses(crawler, visitor)
	crawler.URL = 1
	s.send(visitor, 1)
	s.run(second)
	s.send(crawler, 100)
	s.send(s.named(1, kind), 10000) // for the visitor's URL
	s.run(minute)
	s.send(crawler, 20)
	s.run(10 * ms)
	s.send(visitor, 1)
	s.expectNext(t, visitor)
}

func TestPriorityGainsNothingOverOtherStrangers(t *testing.T) {
	s, kind := newServer(1), kindOf(100*ms)
	crawler, visitors := s.stranger(0, kind), s.stranger(0, kind)
	crawler.Rank = 0
	changeAddresses(crawler, visitors)
	s.loop(10, crawler, visitors)
	s.run(minute)
	expectRatio(t, crawler.used, visitors.used, 0.9, 1.1)
}
