package fairtree_test

import (
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

func TestNewestCallStartsFirstOnlyWhileAFlowOverflows(t *testing.T) {
	s := newServer(1)
	c := s.named(1, kindOf(100*ms)).numberCalls()
	s.every(33*ms, c)
	s.run(5 * second)
	s.run(10 * second)
	if slices.Sort(c.waits); c.waits[len(c.waits)*9/10] > 100*ms {
		t.Errorf("under overload, a tenth of the calls wait at least %v", c.waits[len(c.waits)*9/10])
	}
	c.stopped = true
	s.run(15 * second)
	if s.run(10 * second); !c.inOrder() {
		t.Errorf("after the overload, the calls have waited %v", c.waits)
	}
}

func TestBurstKeepsItsOrder(t *testing.T) {
	s := newServer(2)
	c := s.named(1, kindOf(100*ms)).numberCalls()
	for i := range 200 {
		s.after(time.Duration(i)*4*ms, func() { s.send(c, 1) })
	}
	if s.run(minute); !c.inOrder() {
		t.Errorf("the calls have waited %v", c.waits)
	}
}

func TestClientsThatWaitForTheirResponsesKeepTheirOrder(t *testing.T) {
	for _, slots := range []int{1, 8} {
		for _, cost := range []time.Duration{100 * ms, 3 * second} {
			s := newServer(slots)
			c := s.named(1, kindOf(cost)).numberCalls()
			s.loop(200, c)
			if s.run(minute); !c.inOrder() {
				t.Errorf("%d slots, calls of %v: the order has changed", slots, cost)
			}
		}
	}
}

func TestPatientClientIsServedWhileItsFlowOverflows(t *testing.T) {
	for timeout, most := range map[time.Duration]time.Duration{3 * second: 4 * second, 0: 3 * minute} {
		s, kind := newServer(1), kindOf(100*ms)
		flood, patient := s.named(1, kind), s.named(1, kind)
		flood.timeout = timeout
		s.every(33*ms, flood)
		s.run(3*second + 50*ms)
		s.send(patient, 3)
		if s.run(most); len(patient.started) != 3 {
			t.Errorf("others hang up after %v: %d of 3 calls have started within %v", timeout, len(patient.started), most)
		}
	}
}

func TestCallThatIsAddedAgainReturnsToItsPosition(t *testing.T) {
	for _, unsafe := range []bool{false, true} {
		s := newServer(1)
		c := s.named(1, kindOf(10*ms)).numberCalls()
		c.Unsafe = unsafe
		s.send(c, 5)
		first := s.Take(anyKind, s.now)
		s.LetPass(first)
		next := s.Take(anyKind, s.now)
		s.Add(first, s.now)
		s.Add(next, s.now)
		if position := next.Position(10); position != 1 {
			t.Errorf("unsafe %v: the second call has %d ahead of it", unsafe, position)
		}
		if s.run(second); !c.inOrder() || len(c.started) != 5 {
			t.Errorf("unsafe %v: the calls have waited %v", unsafe, c.waits)
		}
	}
}

func TestUsersWithoutUsageStartByArrival(t *testing.T) {
	s, kind := newServer(0), kindOf(second)
	for user := range uint64(10) {
		s.send(s.named(user, kind), 1)
	}
	for _, c := range s.clients {
		s.expectNext(t, c)
	}
}

func TestWaitingCallsFollowASplitOfTheirKind(t *testing.T) {
	s, kind := newServer(0), kindOf(second)
	report, page := s.named(1, kind), s.named(1, kind)
	s.loop(1, report, page)
	page.Kind = kindOf(ms)
	s.Refile(kind, func(c *call) *kinds.Kind { return c.Item.Kind })
	s.expectNext(t, page)
}

func TestCallThatIsAddedAgainIsNoNewArrival(t *testing.T) {
	s := newServer(0)
	s.send(s.named(1, kindOf(second)).numberCalls(), 3)
	s.run(2 * second)
	for range 10 {
		c := s.Take(anyKind, s.now)
		if c.URL != 1 {
			t.Fatalf("call %d is next", c.URL)
		}
		s.Add(c, s.now)
	}
}

func TestResponsesThatReachNobodyDoNotHideAnOverflow(t *testing.T) {
	s := newServer(0)
	c := s.named(1, kindOf(second))
	s.send(c, 10)
	s.run(2 * second)
	for range 5 {
		s.send(c, 1)
		abandoned := s.Take(anyKind, s.now)
		s.Start(abandoned, second, s.now)
		s.End(abandoned, second, true, false, s.now)
	}
	s.send(c, 1)
	for waiting := range s.waiting {
		if !waiting.AwaitsOlder() && waiting.MostAhead(s.now) != 0 {
			t.Fatal("the flow still starts its oldest call first")
		}
	}
}

func TestNewestCallStartsFirstForClientsThatLeaveWithinASecond(t *testing.T) {
	s := newServer(1)
	c := s.named(1, kindOf(100*ms))
	c.timeout = 800 * ms
	s.every(33*ms, c)
	s.run(5 * second)
	if s.run(5 * second); slices.Max(c.waits) > 100*ms {
		t.Errorf("the calls have waited %v", c.waits)
	}
}
