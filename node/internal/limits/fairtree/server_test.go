package fairtree_test

import (
	"slices"
	"sort"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
)

const (
	ms     = time.Millisecond
	second = time.Second
	minute = time.Minute
)

type call = fairtree.Call[*client]

// client sends copies of a call, and counts their results.
type client struct {
	call
	vary    func(*call)   // changes each copy; may be nil
	timeout time.Duration // after which it hangs up on a waiting call; 0 means never
	loops   bool          // it sends a new call after each response
	think   time.Duration // after this time
	stopped bool

	// Of the latest server.run: the backend time, and the calls that have started with their waits.
	used    time.Duration
	started []*call
	waits   []time.Duration
}

// kindOf returns a kind whose calls have taken the given times.
func kindOf(took ...time.Duration) *kinds.Kind {
	var table kinds.Table
	u := kinds.Parse("GET", "/", 0)
	for _, d := range took {
		table.Learn(&u, kinds.Measurement{Took: d})
	}
	return table.Of(&u)
}

// userID spreads small numbers as a hash does.
func userID(n uint64) uint64 { return n * 0x9e3779b97f4a7c15 }

func anyKind(*call) bool { return true }

type event struct {
	at time.Time
	do func()
}

// server is a simulated backend behind a Tree. A call takes as long as its kind costs.
type server struct {
	fairtree.Tree[*client]
	free    int // slots
	now     time.Time
	events  []event // the next one is last
	clients []*client
	waiting map[*call]bool
}

func newServer(slots int) *server {
	return &server{free: slots, now: time.Unix(1e9, 0), waiting: map[*call]bool{}}
}

func (s *server) stranger(user uint64, kind *kinds.Kind) *client {
	c := &client{User: userID(user), Kind: kind, Weight: 1, Rank: fairtree.NormalRank}
	s.clients = append(s.clients, c)
	return c
}

func (s *server) named(user uint64, kind *kinds.Kind) *client {
	c := s.stranger(user, kind)
	c.Named = true
	return c
}

func (s *server) after(d time.Duration, do func()) {
	at := s.now.Add(d)
	s.events = slices.Insert(s.events, sort.Search(len(s.events), func(i int) bool { return !s.events[i].at.After(at) }), event{at, do})
}

func (s *server) send(from *client, n int) {
	for range n {
		c := new(from.call)
		if c.Item, c.Arrived = from, s.now; from.vary != nil {
			from.vary(c)
		}
		s.Add(c, s.now)
		if s.waiting[c] = true; from.timeout > 0 {
			s.after(from.timeout, func() { s.hangUp(c) })
		}
	}
}

func (s *server) hangUp(c *call) {
	if s.waiting[c] {
		delete(s.waiting, c)
		s.Remove(c)
		s.GaveUp(c, s.now)
	}
}

// loop keeps n calls of each client open.
func (s *server) loop(n int, clients ...*client) {
	for _, c := range clients {
		c.loops = true
		s.send(c, n)
	}
}

// every sends a call at each interval, whatever the responses.
func (s *server) every(interval time.Duration, c *client) {
	if !c.stopped {
		s.send(c, 1)
		s.after(interval, func() { s.every(interval, c) })
	}
}

func (s *server) run(d time.Duration) {
	for _, c := range s.clients {
		c.used, c.started, c.waits = 0, nil, nil
	}
	done := false
	for s.after(d, func() { done = true }); !done; {
		for s.free > 0 && s.Len() > 0 {
			s.start(s.Take(anyKind, s.now))
		}
		e := s.events[len(s.events)-1]
		s.now, s.events = e.at, s.events[:len(s.events)-1]
		e.do()
	}
}

func (s *server) start(c *call) {
	from, cost := c.Item, c.Kind.Expected()
	delete(s.waiting, c)
	s.free--
	s.Start(c, cost, s.now)
	from.used, from.started, from.waits = from.used+cost, append(from.started, c), append(from.waits, s.now.Sub(c.Arrived))
	s.after(cost, func() {
		s.free++
		if s.End(c, cost, true, true, s.now); from.loops {
			s.after(from.think, func() { s.send(from, 1) })
		}
	})
}

// numberCalls makes a client number its calls, for inOrder.
func (c *client) numberCalls() *client {
	var n uint64
	c.vary = func(next *call) { n++; next.URL = n }
	return c
}

func (c *client) inOrder() bool {
	return len(c.started) > 0 && slices.IsSortedFunc(c.started, func(a, b *call) int { return int(a.URL) - int(b.URL) })
}

// expectNext takes the next call, which must be the given client's.
func (s *server) expectNext(t *testing.T, want *client) {
	t.Helper()
	c := s.Take(anyKind, s.now)
	if c == nil {
		t.Fatal("no call may start")
	}
	if c.Item != want {
		t.Errorf("client %d is next, want %d", slices.Index(s.clients, c.Item), slices.Index(s.clients, want))
	}
}

// changeAddresses makes the clients send each call as a new user.
func changeAddresses(clients ...*client) {
	n := uint64(1e6)
	for _, c := range clients {
		c.vary = func(next *call) { n++; next.User = userID(n) }
	}
}
