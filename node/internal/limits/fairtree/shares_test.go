package fairtree_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
)

func expectRatio(t *testing.T, a, b time.Duration, least, most float64) {
	t.Helper()
	if ratio := a.Seconds() / b.Seconds(); !(least <= ratio && ratio <= most) {
		t.Errorf("the backend times are %v and %v, a ratio of %.2f; want %v to %v", a, b, ratio, least, most)
	}
}

func TestUsersGetEqualTimeWhateverTheirCallsCost(t *testing.T) {
	s := newServer(4)
	cheap, costly, varied := s.stranger(1, kindOf(20*ms)), s.stranger(2, kindOf(second)), s.stranger(3, kindOf(50*ms))
	slower := s.stranger(3, kindOf(400*ms))
	s.loop(10, cheap, varied, slower)
	s.loop(200, costly)
	s.run(minute)
	s.run(2 * minute)
	expectRatio(t, cheap.used, costly.used, 0.85, 1.15)
	expectRatio(t, cheap.used, varied.used+slower.used, 0.85, 1.15)
	expectRatio(t, varied.used, slower.used, 0.8, 1.25)
}

func TestWeightsDivideTheTime(t *testing.T) {
	s, kind := newServer(4), kindOf(100*ms)
	heavy, light := s.named(1, kind), s.named(2, kind)
	heavy.Weight = 3
	s.loop(20, heavy, light)
	s.run(minute)
	expectRatio(t, heavy.used, light.used, 2.7, 3.3)
}

func TestPrioritiesDivideOnlyTheirUsersTime(t *testing.T) {
	s, kind := newServer(4), kindOf(50*ms)
	high, normal, other := s.named(1, kind), s.named(1, kind), s.named(2, kind)
	high.Rank = 0
	s.loop(20, high, normal, other)
	s.run(minute)
	expectRatio(t, high.used, normal.used, 8, 10)
	expectRatio(t, high.used+normal.used, other.used, 0.9, 1.1)
}

func TestLoneShortCallPassesItsUsersBacklog(t *testing.T) {
	s := newServer(1)
	reports, page := s.named(1, kindOf(second)), s.named(1, kindOf(20*ms))
	s.loop(20, reports)
	s.every(1500*ms, page)
	if s.run(minute); len(page.waits) < 39 || slices.Max(page.waits) > second {
		t.Errorf("the short calls have waited %v", page.waits)
	}
}

func TestShortCallsOneAtATimeDoNotStarveTheirUsersOtherCalls(t *testing.T) {
	s := newServer(1)
	reports, page := s.named(1, kindOf(second)), s.named(1, kindOf(20*ms))
	page.think = ms
	s.loop(2, page)
	s.loop(2, reports)
	if s.run(minute); len(reports.started) < 10 {
		t.Errorf("%d long calls have started, and %d short ones", len(reports.started), len(page.started))
	}
}

func TestKindWithoutRoomDoesNotBlockOthers(t *testing.T) {
	s := newServer(0)
	blocked, other := s.named(1, kindOf(20*ms)), s.named(1, kindOf(second))
	s.send(blocked, 3)
	s.send(other, 1)
	hasRoom := func(c *call) bool { return c.Item == other }
	if first, next := s.Take(hasRoom, s.now), s.Take(hasRoom, s.now); first == nil || first.Item != other || next != nil {
		t.Errorf("Take has returned %v and %v", first, next)
	}
}

func TestStrangersTogetherGetNoMoreThanKnownUsers(t *testing.T) {
	for name, invent := range map[string]func(s *server, c *call, n uint64){
		"addresses":               func(_ *server, c *call, n uint64) { c.User = userID(n) },
		"addresses, 8 calls each": func(_ *server, c *call, n uint64) { c.User = userID(100 + n/8) },
		"addresses and priority":  func(_ *server, c *call, n uint64) { c.User, c.Rank = userID(n), int(n%3) },
		"cookies":                 func(_ *server, c *call, n uint64) { c.Cookies = c.Cookies.Add(fmt.Sprint("id=", n)) },
		"everything": func(s *server, c *call, n uint64) {
			s.SetCookies([]string{fmt.Sprint("id=", n/3*3)})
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

func TestCollectedCookiesGainAtMostSixteenMoreShares(t *testing.T) {
	s, kind := newServer(4), kindOf(50*ms)
	for n := range 200 {
		cookie := fmt.Sprint("session=", n)
		s.SetCookies([]string{cookie + "; Path=/; HttpOnly"})
		s.stranger(1, kind).Cookies = fairtree.Cookies("").Add("theme=dark; " + cookie)
	}
	s.stranger(1, kind) // without a cookie
	other := s.stranger(2, kind)
	s.loop(2, s.clients...)
	s.run(20 * second)
	s.run(minute)
	expectRatio(t, 4*minute-other.used, other.used, 12, 17.5)
}
