package registry_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

func jitter(f float64) func(*registry.Config) {
	return func(c *registry.Config) { c.Jitter = func() float64 { return f } }
}

func every(d time.Duration) func(*registry.Config) {
	return func(c *registry.Config) { c.Interval = d }
}

func TestNewStartsNothing(t *testing.T) {
	withFixture(t, func(s *fixture) {
		time.Sleep(time.Hour)
		if n := len(s.canalis.Pings()); n != 0 {
			s.Errorf("%d pings", n)
		}
	})
}

// A node registers at once, and its registration does not expire during a whole day.
func TestRegistrationDoesNotLapse(t *testing.T) {
	withRunning(t, func(s *fixture) {
		if !s.live() {
			s.Fatalf("registered %v", s.canalis.Instances())
		}
		synctest.Sleep(24 * time.Hour)
		if !s.live() || s.canalis.Lapses() != 0 {
			s.Errorf("registered %v, lapsed %d times", s.canalis.Instances(), s.canalis.Lapses())
		}
		gaps := s.gaps(0)
		if low, high := slices.Min(gaps), slices.Max(gaps); low < 13500*time.Millisecond || high > 15*time.Second || low == high {
			s.Errorf("pinged every %v to %v", low, high)
		}
		s.counted(registry.Active, "ok", float64(len(gaps)+1))
		s.counted(registry.Active, "failed", 0)
		if s.log.count("\n") != 1 || s.log.count(`msg=registered state=active`) != 1 {
			s.Errorf("log: %s", &s.log.text)
		}
	})
}

// The body has the protocol's fields, in order and as strings.
func TestPing(t *testing.T) {
	withRunning(t, func(s *fixture) {
		s.reg.Drain()
		synctest.Wait()
		s.stop()
		pings := s.canalis.Pings()
		if len(pings) != 3 {
			s.Fatalf("%d pings", len(pings))
		}
		for i, state := range []string{"active", "draining", "offline"} {
			want := `{"port":"7000","state":"` + state + `","reported_at":"2000-01-01T00:00:00Z"}`
			if p := pings[i]; p.Body != want || p.Header.Get("Content-Type") != "application/json" || p.Header.Get("User-Agent") != "aquifer" || p.Address != node {
				s.Errorf("ping %d from %s: %s %v", i, p.Address, p.Body, p.Header)
			}
		}
	})
}

func TestIntervalAndJitter(t *testing.T) {
	for _, tt := range []struct {
		interval time.Duration
		jitter   float64
		want     time.Duration
	}{
		{0, 0, 15 * time.Second},
		{0, 0.5, 14250 * time.Millisecond},
		{2 * time.Second, 0, 2 * time.Second},
		{time.Hour, 1, 54 * time.Minute},
	} {
		t.Run(fmt.Sprint(tt.interval, tt.jitter), func(t *testing.T) {
			withRunning(t, func(s *fixture) {
				synctest.Sleep(3*tt.want + time.Millisecond)
				if gaps := s.gaps(0); !slices.Equal(gaps, []time.Duration{tt.want, tt.want, tt.want}) {
					s.Errorf("pinged after %v", gaps)
				}
				if warned := s.log.count("level=WARN") == 1; warned != (tt.interval >= registry.Expiry) {
					s.Errorf("log: %s", &s.log.text)
				}
			}, every(tt.interval), jitter(tt.jitter))
		})
	}
}

// Draining is reported at once and then at the usual interval. Offline is reported once, at shutdown.
func TestDrain(t *testing.T) {
	withRunning(t, func(s *fixture) {
		time.Sleep(20 * time.Second)
		s.reg.Drain()
		s.reg.Drain()
		synctest.Wait()
		s.states(registry.Active, registry.Draining)
		synctest.Sleep(time.Minute)
		if took := s.stop(); took != 0 {
			s.Errorf("stopping took %v", took)
		}
		s.states(registry.Active, registry.Draining, registry.Offline)
		s.counted(registry.Active, "ok", 2)
		s.counted(registry.Draining, "ok", 5)
		s.counted(registry.Offline, "ok", 1)
		time.Sleep(time.Hour)
		if n := len(s.canalis.Pings()); n != 8 {
			s.Errorf("%d pings", n)
		}
	}, jitter(0))
}

func TestStopWithoutDrain(t *testing.T) {
	withRunning(t, func(s *fixture) {
		s.stop()
		s.reg.Drain()
		s.states(registry.Active, registry.Offline)
	})
}

func TestDrainBeforeRun(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.reg.Drain()
		s.run()
		synctest.Wait()
		s.states(registry.Draining)
	})
}

// A node that never registered sends no final ping.
func TestRunWithCanceledContext(t *testing.T) {
	withFixture(t, func(s *fixture) {
		ctx, cancel := context.WithCancel(s.Context())
		cancel()
		if err := s.reg.Run(ctx); err != nil || len(s.canalis.Pings()) != 0 {
			s.Errorf("%v, %d pings", err, len(s.canalis.Pings()))
		}
	})
}

func TestRunTwice(t *testing.T) {
	withRunning(t, func(s *fixture) {
		for range 2 {
			if err := s.reg.Run(s.Context()); !errors.Is(err, registry.ErrStarted) {
				s.Errorf("run: %v", err)
			}
			s.stop()
		}
		s.states(registry.Active, registry.Offline)
	})
}

// Under concurrent calls, the states are reported in order and every call returns.
func TestStartAndStopAtOnce(t *testing.T) {
	for i := range 50 {
		withFixture(t, func(s *fixture) {
			ctx, cancel := context.WithCancel(s.Context())
			defer cancel()
			var all sync.WaitGroup
			all.Go(func() { _ = s.reg.Run(ctx) })
			all.Go(func() { _ = s.reg.Run(ctx) })
			all.Go(s.reg.Drain)
			all.Go(s.reg.Drain)
			if i%2 == 0 {
				synctest.Wait()
			}
			cancel()
			all.Wait()
			order := []registry.State{registry.Active, registry.Draining, registry.Offline}
			states := s.canalis.States()
			if !slices.IsSortedFunc(states, func(a, b registry.State) int { return slices.Index(order, a) - slices.Index(order, b) }) {
				s.Errorf("reported %v", states)
			}
		})
	}
}

// The wall clock affects only the reported time. A clock jump does not change the ping schedule.
func TestClockOfTheNodeJumps(t *testing.T) {
	for _, jump := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		var mu sync.Mutex
		ahead := time.Duration(0)
		withRunning(t, func(s *fixture) {
			time.Sleep(20 * time.Second)
			mu.Lock()
			ahead = jump
			mu.Unlock()
			synctest.Sleep(10 * time.Minute)
			if gaps := s.gaps(0); len(gaps) != 41 || slices.Max(gaps) != 15*time.Second || slices.Min(gaps) != 15*time.Second || !s.live() {
				s.Errorf("pinged after %v", gaps)
			}
			last := s.canalis.Pings()[41]
			want := `{"port":"7000","state":"active","reported_at":"` + last.At.Add(jump).UTC().Format(time.RFC3339) + `"}`
			if last.Body != want {
				s.Errorf("reported %s, want %s", last.Body, want)
			}
		}, jitter(0), func(c *registry.Config) {
			c.Now = func() time.Time {
				mu.Lock()
				defer mu.Unlock()
				return time.Now().Add(ahead)
			}
		})
	}
}

// A control plane that loses its data has the node again within one interval.
func TestClockOfTheControlPlaneJumps(t *testing.T) {
	withRunning(t, func(s *fixture) {
		time.Sleep(time.Minute)
		s.canalis.Forget()
		if s.live() {
			s.Fatal("still registered after Forget")
		}
		synctest.Sleep(registry.DefaultInterval)
		if !s.live() {
			s.Error("not registered again")
		}
	})
}

// A node that restarts at the same address has the same registration.
func TestRestart(t *testing.T) {
	withRunning(t, func(s *fixture) {
		s.stop()
		s.reg = s.build(func(c *registry.Config) { c.Registerer = nil })
		s.run()
		synctest.Wait()
		if !s.live() {
			s.Errorf("registered %v", s.canalis.Instances())
		}
		s.states(registry.Active, registry.Offline, registry.Active)
	})
}

// Jitter spreads out the pings of nodes that started at the same instant.
func TestJitterSpreadsPings(t *testing.T) {
	withFixture(t, func(s *fixture) {
		const nodes = 40
		ctx, cancel := context.WithCancel(s.Context())
		var all sync.WaitGroup
		for i := range nodes {
			r := s.build(func(c *registry.Config) {
				c.Registerer, c.Transport = nil, s.net.transport(s.T, fmt.Sprint("10.0.1.", i))
			})
			all.Go(func() { _ = r.Run(ctx) })
		}
		synctest.Sleep(10 * time.Minute)
		if n := len(s.canalis.Instances()); n != nodes || s.canalis.Lapses() != 0 {
			s.Errorf("%d nodes are registered, %d lapses", n, s.canalis.Lapses())
		}
		seconds := make(map[int64]int)
		pings := s.canalis.Pings()
		for _, p := range pings[len(pings)-nodes:] {
			seconds[p.At.Unix()]++
		}
		if len(seconds) < 8 {
			s.Errorf("the last pings came in %d seconds: %v", len(seconds), seconds)
		}
		cancel()
		all.Wait()
		if got := s.canalis.States(); got[len(got)-1] != registry.Offline {
			s.Errorf("reported %v", got)
		}
	})
}
