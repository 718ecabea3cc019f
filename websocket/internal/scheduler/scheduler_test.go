package scheduler

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// expectGap joins, waits for the grant, and checks that it took an interval plus at most 10 %.
func expectGap(t *testing.T, s *Scheduler, interval time.Duration) {
	t.Helper()
	start := time.Now()
	<-s.Join("a").Granted
	if took := time.Since(start); took < interval || took > interval*11/10 {
		t.Fatalf("the grant took %v, want %v", took, interval)
	}
}

func TestRampDoublesFromTheNextGrantAndResetsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 100, MaxWaiting: 1, ConnectRPS: 5, SlowStartRPS: 1})
		for _, ms := range []time.Duration{0, 1000, 500, 250, 200, 200} {
			expectGap(t, s, ms*time.Millisecond)
			s.Succeeded("a", 0)
		}
		s.Failed("a")
		expectGap(t, s, time.Second)
	})
}

func TestAdvertisedCapacityOnlyLowersTheLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 10, MaxWaiting: 1, ConnectRPS: 5, SlowStartRPS: 50})
		for _, c := range []struct {
			connections, wantConnections int
			rps, wantRPS                 float64
		}{{3, 3, 0, 5}, {0, 3, 0.5, 0.5}, {-1, 3, math.NaN(), 0.5}, {99, 10, math.Inf(1), 5}} {
			s.Advertise("a", c.connections, c.rps)
			if got := s.Stats(); got.EffectiveMax != c.wantConnections || got.EffectiveRPS != c.wantRPS {
				t.Errorf("after %d and %v: %+v", c.connections, c.rps, got)
			}
		}
		expectGap(t, s, 0)
		s.Advertise("a", 0, 1e-300)
		expectGap(t, s, CapacityTTL)
	})
}

func TestAdvertisedCapacityBelongsToItsBackendAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 10, MaxWaiting: 10, ConnectRPS: 1000, SlowStartRPS: 1000})
		<-s.Join("a").Granted
		s.Advertise("a", 1, 0)
		start, held := time.Now(), s.Join("a")
		<-s.Join("b").Granted
		<-s.Join("b").Granted
		if took := time.Since(start); took > 3*time.Millisecond {
			t.Fatalf("another backend waited for %v", took)
		}
		time.Sleep(time.Minute - time.Since(start))
		s.Advertise("a", 1, 0)
		<-held.Granted
		if took := time.Since(start); took != time.Minute+CapacityTTL || s.Stats().EffectiveMax != 10 {
			t.Fatalf("the full backend got a connection after %v, with %+v", took, s.Stats())
		}
		s.Advertise("a", 0, 0.5)
		expectGap(t, s, 2*time.Second)
	})
}

func TestSlotsGoToWaitersInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 1, MaxWaiting: 3, ConnectRPS: 1000, SlowStartRPS: 1000})
		holder, first, second, third := s.TryJoin("a"), s.TryJoin("a"), s.TryJoin("a"), s.TryJoin("a")
		if s.TryJoin("a") != nil {
			t.Fatal("a fourth waiter was admitted")
		}
		returning := s.Join("a")
		if got := [...]int{<-first.Position, <-second.Position, <-third.Position, <-returning.Position}; got != [...]int{1, 2, 3, 4} {
			t.Fatalf("the positions are %v", got)
		}
		second.Release()
		if got := <-third.Position; got != 2 || len(first.Position) > 0 {
			t.Fatalf("the third waiter moved to %d, and the first got %d updates", got, len(first.Position))
		}
		holder.Release()
		holder.Release()
		<-first.Granted
		if got := <-third.Position; got != 1 || s.Stats().Active != 1 {
			t.Fatalf("the third waiter moved to %d with %+v", got, s.Stats())
		}
	})
}

func TestBackendsTakeTurnsWithinTheTotalRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 1000, MaxWaiting: 100, ConnectRPS: 2, SlowStartRPS: 1})
		for range 50 {
			for _, dead := range []string{"b", "c", "d"} {
				s.TryJoin(dead)
			}
		}
		start, healthy := time.Now(), s.TryJoin("a")
		if healthy == nil || s.TryJoin("b") != nil {
			t.Fatal("a full queue must admit only the backends that have less than an equal part of it")
		}
		if got := <-healthy.Position; got != 1 {
			t.Errorf("the first waiter of a backend has position %d", got)
		}
		<-healthy.Granted
		if took, active := time.Since(start), s.Stats().Active; took < 2*time.Second || active != 5 {
			t.Errorf("the grant was number %d, after %v", active, took)
		}
	})
}

func TestUnusedBackendIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Limits{MaxActive: 10, MaxWaiting: 10, ConnectRPS: 100, SlowStartRPS: 1})
		s.Join("gone").Release()
		<-s.Join("a").Granted
		s.Succeeded("a", 0)
		time.Sleep(2 * CapacityTTL)
		s.Succeeded("a", 0)
		if got := s.Stats().RampRPS; got != 4 || len(s.backends) != 1 {
			t.Errorf("the ramp is at %v with %d backends", got, len(s.backends))
		}
	})
}

func TestRateRisesOnlyWhileHandshakesAreQuickAndNoneIsSet(t *testing.T) {
	for name, c := range map[string]struct {
		rises      bool
		advertised float64
		workers    int     // of the backend; a handshake takes 50 ms of one
		from, to   float64 // seconds for all
	}{
		"quick":               {true, 0, 1000, 2, 5},
		"saturated":           {true, 0, 2, 25, 28},
		"set by the operator": {false, 0, 1000, 50, 57},
		"set by the backend":  {true, 20, 1000, 50, 57},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := New(Limits{MaxActive: 1000, MaxWaiting: 1000, ConnectRPS: 20, SlowStartRPS: 1, RateRises: c.rises})
			s.Advertise("a", 0, c.advertised)
			start, workers := time.Now(), make(chan struct{}, c.workers)
			var wg sync.WaitGroup
			for range 1000 {
				wg.Go(func() {
					<-s.Join("a").Granted
					granted := time.Now()
					workers <- struct{}{}
					time.Sleep(50 * time.Millisecond)
					<-workers
					s.Succeeded("a", time.Since(granted))
					if took := time.Since(granted); took > 300*time.Millisecond {
						t.Errorf("%s: a handshake took %v", name, took)
					}
				})
			}
			wg.Wait()
			if took := time.Since(start).Seconds(); took < c.from || took > c.to {
				t.Errorf("%s: all took %.1f s, want %v to %v", name, took, c.from, c.to)
			}
		})
	}
}
