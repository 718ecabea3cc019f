package fairtree_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
)

// writers returns two clients of one user. The second would go first if its calls were safe.
func (s *server) writers() (slow, quick *client) {
	slow, quick = s.named(1, kindOf(second)), s.named(1, kindOf(10*ms))
	slow.Unsafe, quick.Unsafe = true, true
	return slow, quick
}

func TestWritesKeepTheirOrderUnlessTheyAreAStandingBacklog(t *testing.T) {
	for name, tt := range map[string]struct {
		writes int
		stood  time.Duration
		passes bool
	}{
		"autosaves": {40, minute, false},
		"burst":     {100, 500 * ms, false},
		"backlog":   {64, 2 * second, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(0)
			next, quick := s.writers()
			s.send(next, tt.writes)
			s.run(tt.stood)
			if s.send(quick, 1); tt.passes {
				next = quick
			}
			s.expectNext(t, next)
		})
	}
}

func TestBacklogOfWritesStartsItsNewestFirstUntilItHasDrained(t *testing.T) {
	s := newServer(1)
	slow, quick := s.writers()
	slow.timeout = 5 * second
	s.every(330*ms, slow)
	s.run(20 * second)
	if s.run(10 * second); slow.waits[0] > second {
		t.Errorf("the writes have waited %v", slow.waits)
	}
	slow.stopped = true
	s.run(10 * second)
	s.send(slow, 1)
	s.send(quick, 1)
	s.expectNext(t, slow)
}

func TestWriteWaitsOnlyForThoseOfItsPersonAndPriority(t *testing.T) {
	for name, tt := range map[string]struct {
		cookie string
		rank   int
		passes bool
	}{
		"another person":   {"lang=en; session=bob", fairtree.NormalRank, true},
		"another priority": {"lang=en; session=ada", 0, true},
		"renewed cookie":   {"lang=en; session=renewed", fairtree.NormalRank, false},
		"added cookie":     {"lang=en; session=ada; flash=1", fairtree.NormalRank, false},
		"invented cookie":  {"lang=en; session=ada; id=1", fairtree.NormalRank, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(0)
			next, quick := s.writers()
			next.Cookies = next.Cookies.Add("lang=en; session=ada")
			quick.Cookies, quick.Rank = quick.Cookies.Add(tt.cookie), tt.rank
			s.SetCookies("", []string{"lang=en", "session=ada", "session=bob"})
			s.SetCookies(next.Cookies, []string{"session=renewed; Path=/", "flash=1"})
			s.send(next, 1)
			if s.send(quick, 1); tt.passes {
				next = quick
			}
			s.expectNext(t, next)
		})
	}
}

func TestRetryOfAWriteKeepsItsPosition(t *testing.T) {
	s := newServer(0)
	slow, quick := s.writers()
	s.send(slow, 1)
	s.send(quick, 1)
	s.start(s.Take(anyKind, s.now))
	slow.vary = func(c *call) { c.Follow(slow.started[0]) }
	s.send(slow, 1)
	s.expectNext(t, slow)
}

func TestUnsafeCallsWaitForTheOneThatWasTaken(t *testing.T) {
	s := newServer(1)
	c := s.named(1, kindOf(10*ms)).numberCalls()
	c.Unsafe = true
	s.send(c, 3)
	first := s.Take(anyKind, s.now)
	if s.Take(anyKind, s.now) != nil {
		t.Fatal("a call has passed one that has not started")
	}
	s.Add(first, s.now)
	if s.run(second); !c.inOrder() || len(c.started) != 3 {
		t.Errorf("the calls have waited %v", c.waits)
	}
}
