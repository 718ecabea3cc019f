package fairtree_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
)

// model compares a Tree with plain lists. Call.URL numbers the calls by arrival.
type model struct {
	tree                    fairtree.Tree[*client]
	now                     time.Time
	kinds                   []*kinds.Kind
	arrivals                uint64
	waiting, taken, running []*call
}

// pick removes a random call from a list.
func pick(t *rapid.T, calls *[]*call) *call {
	if len(*calls) == 0 {
		t.Skip("no call")
	}
	i := rapid.IntRange(0, len(*calls)-1).Draw(t, "call")
	c := (*calls)[i]
	*calls = slices.Delete(*calls, i, i+1)
	return c
}

func (m *model) add(t *rapid.T) {
	user := rapid.Uint64Range(0, 3).Draw(t, "user")
	for range rapid.IntRange(1, 4).Draw(t, "calls") {
		m.arrivals++
		c := &call{
			Arrived: m.now, URL: m.arrivals, User: userID(user), Named: user == 3, Weight: 1, Unsafe: rapid.Bool().Draw(t, "unsafe"),
			Kind: rapid.SampledFrom(m.kinds).Draw(t, "kind"), Rank: rapid.SampledFrom([]int{1, 1, 0, 2}).Draw(t, "rank"),
			Cookies: fairtree.Cookies("").Add(rapid.SampledFrom([]string{"", "a=1", "b=2"}).Draw(t, "cookie")),
		}
		m.tree.Add(c, m.now)
		m.waiting = append(m.waiting, c)
	}
}

// isBehind reports whether an unsafe call must wait for an older one.
func (m *model) isBehind(c *call) bool {
	return c.Unsafe && slices.ContainsFunc(slices.Concat(m.waiting, m.taken), func(o *call) bool {
		return o.Unsafe && o.User == c.User && o.Cookies == c.Cookies && o.Rank == c.Rank && o.URL < c.URL
	})
}

func (m *model) take(t *rapid.T, room int) {
	hasRoom := func(c *call) bool { return room>>slices.Index(m.kinds, c.Kind)&1 == 1 }
	mayStart := func(c *call) bool { return hasRoom(c) && !m.isBehind(c) }
	c := m.tree.Take(hasRoom, m.now)
	switch at := slices.Index(m.waiting, c); {
	case c == nil && slices.ContainsFunc(m.waiting, mayStart):
		t.Fatal("Take has returned nil although a call has room")
	case c == nil:
	case at < 0 || !mayStart(c):
		t.Fatalf("Take has returned call %d; waiting: %v, room: %v", c.URL, at >= 0, hasRoom(c))
	default:
		m.waiting, m.taken = slices.Delete(m.waiting, at, at+1), append(m.taken, c)
	}
}

func (m *model) actions() map[string]func(*rapid.T) {
	duration := rapid.SampledFrom([]time.Duration{0, 10 * ms, 2 * second, 6 * second, time.Hour})
	return map[string]func(*rapid.T){
		"add":    m.add,
		"take":   func(t *rapid.T) { m.take(t, 7-rapid.IntRange(0, 7).Draw(t, "full")) },
		"remove": func(t *rapid.T) { m.tree.Remove(pick(t, &m.waiting)) },
		"wait":   func(t *rapid.T) { m.now = m.now.Add(duration.Draw(t, "time")) },
		"give up": func(t *rapid.T) {
			c := pick(t, &m.waiting)
			m.tree.Remove(c)
			m.tree.GaveUp(c, m.now)
		},
		"add again": func(t *rapid.T) {
			c := pick(t, &m.taken)
			m.tree.Add(c, m.now)
			m.waiting = append(m.waiting, c)
		},
		"start": func(t *rapid.T) {
			c := pick(t, &m.taken)
			m.tree.Start(c, duration.Draw(t, "cost"), m.now)
			m.running = append(m.running, c)
		},
		"end": func(t *rapid.T) {
			m.tree.End(pick(t, &m.running), duration.Draw(t, "cost"), !rapid.Bool().Draw(t, "failed"), rapid.Bool().Draw(t, "answered"), m.now)
		},
		"refile": func(t *rapid.T) {
			m.tree.Refile(rapid.SampledFrom(m.kinds).Draw(t, "split"), func(c *call) *kinds.Kind { return m.kinds[c.URL%3] })
		},
		"": func(t *rapid.T) {
			if err := m.tree.Check(); err != nil || m.tree.Len() != len(m.waiting) {
				t.Fatalf("Len is %d with %d waiting calls; %v", m.tree.Len(), len(m.waiting), err)
			}
		},
	}
}

func TestEveryCallLeavesExactlyOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &model{now: time.Unix(1e9, 0), kinds: []*kinds.Kind{kindOf(10 * ms), kindOf(second), new(kinds.Kind)}}
		m.tree.SetCookies("", []string{"a=1", "b=2"})
		actions := m.actions()
		for range 4 { // a stranger needs many steps to become known
			t.Repeat(actions)
		}
		for range len(m.waiting) + 1 {
			for _, c := range m.taken {
				m.tree.Start(c, 0, m.now)
			}
			m.taken = nil
			m.take(t, 7)
		}
		actions[""](t)
	})
}

func TestMemoryIsBoundedWhateverStrangersInvent(t *testing.T) {
	s, kind, n := newServer(0), kindOf(ms), uint64(0)
	heapAfter := func(calls int) int64 {
		for range calls {
			n++
			s.SetCookies("", []string{fmt.Sprint("id=", n)})
			s.Add(&call{Arrived: s.now, Kind: kind, URL: n, User: userID(n), Weight: 1, Rank: int(n % 3), Unsafe: n%2 == 0}, s.now)
			if s.Len() > 10 {
				c := s.Take(anyKind, s.now)
				s.Start(c, ms, s.now)
				s.End(c, ms, true, true, s.now)
			}
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	const period = 1 << 15 // two generations
	if before, after := heapAfter(period+1000), heapAfter(2*period); after-before > 256<<10 {
		t.Errorf("the heap has grown from %d to %d bytes", before, after)
	}
	runtime.KeepAlive(s)
}

// BenchmarkTake serves users who all have a backlog. The time should grow with the logarithm of their number.
func BenchmarkTake(b *testing.B) {
	for _, users := range []uint64{10, 100, 1000, 10000} {
		b.Run(fmt.Sprint(users, " users"), func(b *testing.B) {
			s, kind := newServer(0), kindOf(10*ms)
			for user := range users {
				s.send(s.named(user, kind), 2)
			}
			for b.Loop() {
				c := s.Take(anyKind, s.now)
				s.Start(c, 10*ms, s.now)
				s.now = s.now.Add(10 * ms)
				s.End(c, 10*ms, true, true, s.now)
				s.Add(c, s.now)
			}
		})
	}
}

func TestOnlyTheFirstCookiesOfARequestCount(t *testing.T) {
	many := fairtree.Cookies("").Add(strings.Repeat("a=1;", 100))
	if many.Add("b=2") != many {
		t.Error("the cookies have no bound")
	}
}

func TestBacklogKeepsFewFlowsOfFormerKinds(t *testing.T) {
	s := newServer(0)
	s.send(s.named(1, kindOf(second)), 1)
	for range 100 {
		s.send(s.named(1, kindOf(ms)), 1)
		s.Take(anyKind, s.now)
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
}
