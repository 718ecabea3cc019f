package hostlimit

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

func withSlots(slots *int) *Set {
	return NewSet(func(string) pace.Settings {
		return pace.Settings{MaxConcurrent: *slots, HostWide: pace.HostWide{MaxConcurrent: *slots > 0}}
	})
}

// starts records the name of each request's sender.
type starts struct {
	mu    sync.Mutex
	names strings.Builder
}

func (s *starts) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names.String()
}

// send has a new sender start the given number of requests, of a second each, as soon as it may.
func (s *starts) send(l *Limiter, name string, count int, r Request) {
	var sender *Sender
	var schedule func()
	schedule = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for ; count > 0; count-- {
			ticket, wait := sender.Take(r, time.Now())
			if wait.Reason != pace.NoWait {
				return
			}
			s.names.WriteString(name)
			time.AfterFunc(time.Second, func() {
				ticket.Done(time.Now())
				schedule()
			})
		}
	}
	sender = l.NewSender(schedule)
	schedule()
}

func TestSendersTakeTurnsAndClientsPassOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := withSlots(new(1)).For("api.test"), new(starts)
		got.send(l, "a", 4, Request{})
		got.send(l, "b", 3, Request{})
		got.send(l, "C", 3, Request{ClientWaits: true})
		time.Sleep(time.Minute)
		if want := "aCaCbCabab"; got.String() != want {
			t.Errorf("the order is %s, want %s", got, want)
		}
	})
}

func TestSenderWithoutWorkLosesItsTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := withSlots(new(1)).For("api.test"), new(starts)
		got.send(l, "a", 1, Request{})
		l.NewSender(func() {}).Wait(Request{ClientWaits: true}, time.Now())
		gone, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if l.Await(gone) != nil {
			t.Error("a direct attempt has got a second slot")
		}
		got.send(l, "b", 1, Request{})
		time.Sleep(time.Second)
		synctest.Wait()
		if got.String() != "ab" || l.Usage().Waiting {
			t.Errorf("got %s, and a sender still waits: %v", got, l.Usage().Waiting)
		}
		time.Sleep(time.Minute)
	})
}

func TestSlotlessMessagePassesAFullHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, got := withSlots(new(1)).For("api.test"), new(starts)
		got.send(l, "a", 2, Request{})
		got.send(l, "m", 2, Request{Slotless: true})
		time.Sleep(time.Minute)
		if got.String() != "amma" {
			t.Errorf("the order is %s", got)
		}
	})
}

func TestRemovedLimitWakesItsSenders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := 1
		set, got := withSlots(&slots), new(starts)
		got.send(set.For("api.test"), "a", 3, Request{})
		slots = 0
		set.ReconfigureAll()
		synctest.Wait()
		if got.String() != "aaa" || set.WaitingHosts() != nil {
			t.Errorf("got %s, and %v still wait", got, set.WaitingHosts())
		}
		time.Sleep(time.Minute)
	})
}

func TestSetKeepsOnlyLimitersInUse(t *testing.T) {
	set := withSlots(new(1))
	kept := set.For("kept.test")
	set.For("idle.test")
	runtime.GC()
	if set.Find("idle.test") != nil || set.Find("kept.test") != kept {
		t.Error("the set must keep exactly the limiter to which something refers")
	}
}
