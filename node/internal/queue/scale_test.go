package queue

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

func TestIdleTargetsAreBounded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		q := newFixture(Config{Settings: settings(1, 1), Runner: runner(endAll)})
		stop := q.start(t)
		defer stop()
		q.add(laneOf("old", 1), 1)
		time.Sleep(2 * time.Hour)
		for i := range maxIdleTargets - 1 {
			q.add(laneOf(fmt.Sprint("api", i), 1), 1)
		}
		q.idle(t)
		q.add(laneOf("busy", 1), 100)
		q.add(laneOf("one more", 1), 1)
		switch n := len(q.Views()); {
		case n > maxIdleTargets/2+3:
			t.Errorf("%d targets are remembered", n)
		case q.find("http://old") != nil:
			t.Error("a target idle for two hours is remembered")
		case q.find("http://busy") == nil:
			t.Error("a target with work is dropped")
		}
		q.idle(t)
	})
}

func TestAHundredThousandTenants(t *testing.T) {
	const tenants = 100_000
	q := newFixture(Config{Settings: settings(1e9, 1), Runner: runner(endAll)})
	before := memory()
	goroutines := runtime.NumGoroutine()
	for i := range tenants {
		q.add(laneOf("api", i), 1)
	}
	lanes := int64(memory()) - int64(before)
	if each := (lanes - disksShare(q.disk)) / tenants; each > 1024 {
		t.Errorf("%d bytes for a tenant queue with one job", each)
	}
	if n := runtime.NumGoroutine(); n > goroutines+1 {
		t.Errorf("%d goroutines for %d tenants", n-goroutines, tenants)
	}
	stop := q.start(t)
	q.idle(t)
	stop()
	q.empty(t)
}

// disksShare returns the minimum memory that the fake disk needs for its entries.
func disksShare(d *disk) int64 { return int64(len(d.lanes)) * 56 }

func memory() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// All operations run concurrently on real goroutines while the queue starts and stops.
func TestStartAndStopUnderLoad(t *testing.T) {
	var sent atomic.Int64
	q := newFixture(Config{Settings: settings(1e9, 8), Window: 4})
	q.cfg.Runner = runner(func(t *Turn) Verdict {
		q.disk.remove(t.Entry)
		sent.Add(1)
		t.Release(pace.Signal{})
		return Ended
	})
	const producers, jobs = 8, 400
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			for i := range jobs {
				l, n := laneOf(fmt.Sprint("api", rand.IntN(3)), rand.IntN(5)), id(1+p*jobs+i)
				place := q.Reserve(l, n)
				if i%7 == 0 {
					place.Cancel()
					continue
				}
				place.Push(q.disk.insert(l, n), nil)
				q.Load(l)
				q.Stats()
			}
		})
	}
	for range 20 {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- q.Run(ctx) }()
		q.Reconfigure(nil)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	wg.Wait()
	stop := q.start(t)
	q.idle(t)
	stop()
	q.empty(t)
	if want := int64(producers * (jobs - (jobs+6)/7)); sent.Load() != want {
		t.Errorf("%d dispatches, want %d", sent.Load(), want)
	}
}

func TestWhichIdleTargetsAreForgotten(t *testing.T) {
	ok := pace.Signal{Status: 200}
	for name, tt := range map[string]struct {
		settings       pace.Settings
		signal         pace.Signal
		setFull, stays bool
	}{
		"has responded":    {signal: ok},
		"has failed":       {signal: pace.Signal{Status: 500, Failed: true}},
		"slow start":       {signal: ok, settings: pace.Settings{SlowStart: true}},
		"known only here":  {signal: ok, setFull: true, stays: true},
		"adaptive":         {signal: ok, settings: pace.Settings{Adaptive: true}, stays: true},
		"site":             {signal: ok, settings: pace.Settings{AwaitRestart: true}, stays: true},
		"asked for a rate": {signal: pace.Signal{Status: 200, RPS: pace.Hint[float64]{Value: 1, Header: "X-Aqueduct-Rps"}}, stays: true},
	} {
		bubble(t, func(t *testing.T) {
			known := new(knownhosts.Set)
			for i := 0; tt.setFull && i < maxIdleTargets; i++ {
				known.Add(fmt.Sprint(i))
			}
			tt.settings.RPS, tt.settings.MaxConcurrent = 10, 4
			q := newFixture(Config{Settings: func(string) pace.Settings { return tt.settings }, KnownHosts: known, Runner: runner(func(turn *Turn) Verdict {
				time.Sleep(time.Second)
				turn.Release(tt.signal)
				return Ended
			})})
			defer q.start(t)()
			visited := func() (n int) {
				q.Loads(func(Load) { n++ })
				return n
			}
			for range 2 { // the second job finds the target among the idle ones
				if q.add(laneOf("api", 1), 1); visited() != 1 {
					t.Errorf("%s: Loads misses a target with work", name)
				}
				if time.Sleep(50 * time.Minute); visited() != 0 || len(q.Views()) != 1 {
					t.Errorf("%s: Loads visits %d of %d idle targets, want 0 of 1", name, visited(), len(q.Views()))
				}
			}
			if time.Sleep(time.Hour); (len(q.Views()) == 1) != tt.stays {
				t.Errorf("%s: %d targets are left", name, len(q.Views()))
			}
		})
	}
}
