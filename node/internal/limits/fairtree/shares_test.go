package fairtree_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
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

func TestShortCallPassesItsUsersBacklog(t *testing.T) {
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

func TestCollectedCookiesGainAtMostSixteenMoreShares(t *testing.T) {
	s, kind := newServer(4), kindOf(50*ms)
	for n := range 200 {
		cookie := fmt.Sprint("session=", n)
		s.SetCookies("", []string{cookie + "; Path=/; HttpOnly"})
		s.stranger(1, kind).Cookies = fairtree.Cookies("").Add("theme=dark; " + cookie)
	}
	s.stranger(1, kind) // without a cookie
	other := s.stranger(2, kind)
	s.loop(2, s.clients...)
	s.run(20 * second)
	s.run(minute)
	expectRatio(t, 4*minute-other.used, other.used, 12, 17.5)
}

func TestShortCallsPassWithAFifthOfTheTime(t *testing.T) {
	const equalShare = 1.0 / 20
	for name, tt := range map[string]struct {
		change func(long, short *client)
		share  float64
	}{
		"short":          {func(_, _ *client) {}, 0.2},
		"not short":      {func(_, short *client) { short.Kind = kindOf(300 * ms) }, equalShare},
		"once short":     {func(_, short *client) { short.Kind = kindOf(20*ms, 580*ms) }, 0.2},
		"unknown cost":   {func(_, short *client) { short.Kind = new(kinds.Kind) }, equalShare},
		"lower priority": {func(_, short *client) { short.Rank = 2 }, equalShare},
		"named users":    {func(long, _ *client) { long.Named = true }, equalShare},
	} {
		t.Run(name, func(t *testing.T) {
			s, kind := newServer(4), kindOf(second)
			short := s.stranger(100, kindOf(100*ms))
			for user := range uint64(19) {
				long := s.stranger(user, kind)
				tt.change(long, short)
				s.loop(2, long)
			}
			s.run(10 * minute) // earns no credit for later
			s.loop(10, short)
			s.run(minute)
			s.run(2 * minute)
			expectRatio(t, short.used, 8*minute, 0.8*tt.share, 1.2*tt.share)
		})
	}
}

func TestShortCallsPassBeforeThoseOfAKindThatWasOnceShort(t *testing.T) {
	s, long := newServer(4), kindOf(second)
	short, cached := s.stranger(100, kindOf(100*ms)), s.stranger(101, kindOf(ms, 2*second))
	for user := range uint64(18) {
		s.loop(2, s.stranger(user, long))
	}
	s.loop(10, short, cached)
	s.run(minute)
	s.run(2 * minute)
	expectRatio(t, short.used, 8*minute, 0.16, 0.24)
	expectRatio(t, cached.used, 8*minute, 0.03, 0.06)
}

func TestWeightsHoldForCallsThatOutlastTheFadingOfUsage(t *testing.T) {
	s, kind := newServer(1), kindOf(minute)
	heavy, light := s.named(1, kind), s.named(2, kind)
	heavy.Weight = 3
	s.loop(2, heavy, light)
	s.run(200 * minute)
	expectRatio(t, heavy.used, light.used, 2.7, 3.3)
}

func TestEarlierUsageFades(t *testing.T) {
	s, kind := newServer(1), kindOf(100*ms)
	early, late := s.named(1, kind), s.named(2, kind)
	s.loop(2, early)
	s.run(5 * minute)
	s.loop(2, late)
	s.run(10 * second)
	s.run(minute)
	expectRatio(t, early.used, late.used, 0.9, 1.1)
}

func TestCallCostsWhatItTookOnceItHasEnded(t *testing.T) {
	s, kind := newServer(0), kindOf(second)
	ada, bob := s.named(1, kind), s.named(2, kind)
	running := new(ada.call)
	s.Start(running, 2*second, s.now)
	s.Start(new(bob.call), second, s.now)
	s.send(ada, 2)
	s.send(bob, 2)
	s.expectNext(t, bob)
	s.End(running, ms, true, true, s.now)
	s.expectNext(t, ada)
}

func TestRefundOfAnOldChargeLeavesLaterUsage(t *testing.T) {
	s, kind := newServer(0), kindOf(second)
	ada, bob := s.named(1, kind), s.named(2, kind)
	poll := new(ada.call)
	s.Start(poll, minute, s.now)
	s.run(minute)
	s.Start(new(ada.call), 2*second, s.now)
	s.Start(new(bob.call), second, s.now)
	s.End(poll, 0, true, true, s.now)
	s.send(ada, 1)
	s.send(bob, 1)
	s.expectNext(t, bob)
}

func TestCookiesDoNotDivideANamedUser(t *testing.T) {
	s, kind := newServer(1), kindOf(100*ms)
	s.SetCookies("", []string{"session=1"})
	s.named(1, kind).Cookies = fairtree.Cookies("").Add("session=1")
	s.named(1, kind)
	other := s.named(2, kind)
	s.loop(2, s.clients...)
	s.run(minute)
	expectRatio(t, other.used, minute, 0.45, 0.55)
}

func TestBackendWithoutRoomDoesNotBlockOthers(t *testing.T) {
	s, kind := newServer(0), kindOf(second)
	blocked, other := s.named(1, kind), s.named(1, kind)
	other.Backend = 1
	s.loop(1, blocked, other)
	if s.Take(func(c *call) bool { return c.Backend == 1 }, s.now) == nil {
		t.Error("no call may start")
	}
}

func TestUsageOfAKindCountsOnlyWithinABacklog(t *testing.T) {
	s := newServer(1)
	pages, report := s.named(1, kindOf(100*ms)), s.named(1, kindOf(second))
	s.send(pages, 30)
	s.run(4 * second)
	s.loop(1, report, pages)
	s.expectNext(t, pages)
}
