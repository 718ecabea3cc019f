package queue

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/callclass"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const callTime = 400 * time.Millisecond

// site is a queue whose jobs are the calls of clients with timeouts. Its target works on after a hang-up.
type site struct {
	*fixture
	calls   sync.Map // *siteCall by job.ID
	clients sync.WaitGroup
	served  atomic.Int32 // calls whose client has got the response
	load    peak
	kind    job.Call
	lastID  atomic.Int32
}

type siteCall struct {
	job.Entry
	work time.Duration
	done chan struct{}
}

func (c *siteCall) ended() bool {
	synctest.Wait()
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// withSite runs a test in virtual time, with a target of four slots.
func withSite(t *testing.T, rps float64, test func(*testing.T, *site)) {
	bubble(t, func(t *testing.T) {
		s := &site{kind: job.Call{Class: callclass.Small}}
		limits := pace.Settings{RPS: rps, MaxConcurrent: 4, Metering: pace.Metering{LearnLimits: true}}
		s.fixture = newFixture(Config{Settings: func(string) pace.Settings { return limits }, Runner: runner(s.serve)})
		stop := s.start(t)
		synctest.Wait()
		test(t, s)
		s.clients.Wait()
		s.idle(t)
		stop()
		s.empty(t)
	})
}

func (s *site) serve(turn *Turn) Verdict {
	if !turn.Depart(context.Background()) {
		return Unsent
	}
	defer s.load.add(1)()
	c, _ := s.calls.Load(turn.Entry.ID)
	time.Sleep(c.(*siteCall).work)
	turn.Release(pace.Signal{Status: 200, Served: pace.Served{Complete: true}})
	s.disk.remove(turn.Entry)
	close(c.(*siteCall).done)
	return Ended
}

func (s *site) call(user string, work, timeout time.Duration) *siteCall {
	n, kind := s.lastID.Add(1), s.kind
	if kind.Plain {
		kind.Subject = uint32(n)
	}
	j := &job.Job{ID: id(int(n)), Request: job.Request{Method: "GET", URL: "http://api/", UserID: user, Relayed: true, Call: &kind}}
	p, arrived := s.Reserve(j.Lane(), j.ID), time.Now()
	c := &siteCall{s.disk.insert(j.Lane(), j.ID), work, make(chan struct{})}
	s.calls.Store(j.ID, c)
	p.Push(c.Entry, &job.Snapshot{Job: j})
	s.clients.Go(func() {
		select {
		case <-c.done:
			s.served.Add(1)
		case <-time.After(timeout):
			s.Abandon(c.Lane, c.ID, arrived)
			if s.Withdraw(c.Entry) {
				s.disk.remove(c.Entry)
				s.Gone(c.Lane, c.ID)
			}
		}
	})
	return c
}

// flood sends three times the capacity, with a timeout of 8 s. If user is empty, each call has a new one.
func (s *site) flood(user string, seconds int) {
	for range 30 * seconds {
		if user == "" {
			s.call(strconv.Itoa(int(s.lastID.Load())), callTime, 8*time.Second)
		} else {
			s.call(user, callTime, 8*time.Second)
		}
		time.Sleep(time.Second / 30)
	}
}

func (s *site) expectedWait(c *siteCall) time.Duration {
	t := s.lock(c.Lane.Target)
	ahead := t.findQueue(c.Lane.Tenant).flowBacklog() - 1
	t.mu.Unlock()
	return s.ExpectedWait(c.Lane, c.ID, ahead)
}

func TestNewestCallStartsFirstWhileClientsGiveUp(t *testing.T) {
	for name, user := range map[string]string{"one user": "ada", "newcomers": ""} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 1000, func(t *testing.T, s *site) {
				s.call("regular", callTime, time.Hour)
				s.flood(user, 15)
				s.served.Store(0)
				patient := s.call(user, callTime, time.Hour)
				if wait := s.expectedWait(patient); wait > time.Second {
					t.Errorf("the newest call expects to wait %v", wait)
				}
				page := s.call("regular", callTime, time.Hour)
				s.flood(user, 2)
				if !page.ended() {
					t.Error("a known user waits behind the flood")
				}
				s.flood(user, 8)
				if !patient.ended() {
					t.Error("a call that has outlasted the others still waits")
				}
				if n := s.served.Load(); n < 95 {
					t.Errorf("clients got %d of 100 responses", n)
				}
			})
		})
	}
}

// keepsOrder reports whether two more calls of Ada end in order.
func (s *site) keepsOrder() bool {
	first, second := s.call("ada", callTime, time.Hour), s.call("ada", callTime, time.Hour)
	<-second.done
	return first.ended()
}

func TestOnlyCallsThatWaitForSlotsChangeTheirOrder(t *testing.T) {
	for name, c := range map[string]struct {
		rps   float64
		class uint8
		keeps bool
	}{
		"slots": {1000, callclass.Small, false},
		"rate":  {2, callclass.Small, true},
		"jobs":  {1000, callclass.Async, true},
	} {
		withSite(t, c.rps, func(t *testing.T, s *site) {
			s.kind.Class = c.class
			s.flood("ada", 15)
			if got := s.keepsOrder(); got != c.keeps {
				t.Errorf("%s: keeps the order: %v", name, got)
			}
		})
	}
}

func TestNewerCallsDoNotPassARetry(t *testing.T) {
	withSite(t, 1000, func(t *testing.T, s *site) {
		s.flood("ada", 15)
		c := s.call("ada", callTime, time.Hour)
		s.SetSuspended(c.Lane, c.ID, true)
		s.flood("ada", 1)
		s.SetSuspended(c.Lane, c.ID, false)
		s.flood("ada", 1)
		if !c.ended() {
			t.Error("the retry still waits")
		}
	})
}

func TestOneExtraCallPassesAbandonedOnes(t *testing.T) {
	withSite(t, 1000, func(t *testing.T, s *site) {
		for _, timeout := range []time.Duration{time.Second, time.Second, time.Second, time.Minute} {
			s.call("ada", 10*time.Minute, timeout)
		}
		own := s.call("ada", callTime, time.Hour)
		others := []*siteCall{s.call("bob", callTime, time.Hour), s.call("bob", callTime, time.Hour), s.call("cy", callTime, time.Hour)}
		time.Sleep(time.Minute)
		if slices.ContainsFunc(others, (*siteCall).ended) {
			t.Error("a call has exceeded the limit while a client waited for a running one")
		}
		time.Sleep(3 * time.Second)
		if n := s.served.Load(); n != 3 || own.ended() {
			t.Errorf("%d calls have ended, want those of the other users", n)
		}
		<-own.done
		if s.load.most != 5 {
			t.Errorf("the target had %d calls at once, want 5", s.load.most)
		}
	})
}
