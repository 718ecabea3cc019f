package queue

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// blockingRunner blocks each job until the test sends its outcome.
type blockingRunner struct {
	began chan *Turn
	ends  chan Verdict
}

func newHeld() blockingRunner { return blockingRunner{make(chan *Turn, 100), make(chan Verdict)} }

func (h blockingRunner) Run(_ context.Context, t *Turn) Verdict {
	h.began <- t
	return <-h.ends
}

// direct starts a direct attempt and reports whether one was allowed.
func (r *fixture) direct(l job.Lane, run Runner) (job.Entry, bool) {
	r.ids++
	p, _, _ := r.Direct(l, id(r.ids), nil)
	if p == nil {
		return job.Entry{}, false
	}
	e := r.disk.insert(l, id(r.ids))
	return e, p.Start(e, nil, run)
}

// The configured limits do not block direct attempts, but queued jobs wait for the slots that those use.
func TestDirectAttemptsIgnoreConfiguredLimits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var queued []*Turn
		r := newFixture(Config{Settings: settings(1, 1), Runner: runner(func(t *Turn) Verdict { queued = append(queued, t); return Ended })})
		stop := r.start(t)
		defer stop()
		synctest.Wait()
		h, l := newHeld(), laneOf("api", 1)
		for range 3 {
			if _, ok := r.direct(l, h); !ok {
				t.Fatal("a direct attempt was rejected although the queue is empty")
			}
		}
		seen := map[int]bool{}
		for range 3 {
			load := (<-h.began).Load()
			seen[load.TargetBacklog] = load.Rate == 0
		}
		if !seen[1] || !seen[2] || !seen[3] {
			t.Errorf("load reported to the target: %v", seen)
		}
		if s := r.Stats(); s.InFlight != 3 || s.Waiting != 0 || s.Backlog != 3 {
			t.Errorf("%+v", s)
		}
		r.add(l, 1)
		synctest.Sleep(time.Minute)
		if len(queued) != 0 {
			t.Error("a job was sent while all slots were taken")
		}
		if p, _, _ := r.Direct(laneOf("api", 2), id(100), nil); p != nil {
			t.Error("a direct attempt bypassed a queued job")
		}
		if p, _, _ := r.Direct(laneOf("other", 2), id(101), nil); p == nil {
			t.Error("the queue of another target mattered")
		}
		for range 3 {
			h.ends <- Ended
		}
		synctest.Sleep(time.Minute)
		if len(queued) != 1 {
			t.Errorf("%d jobs were sent when the slots came free", len(queued))
		}
	})
}

// A limit that the target asked for, an open breaker and a pause each block direct attempts.
func TestDirectAttemptsAreBlocked(t *testing.T) {
	for name, c := range map[string]struct {
		said   pace.Signal
		paused bool
		open   int
	}{
		"max concurrent": {said: pace.Signal{Status: 200, MaxConcurrent: pace.Hint[int]{Value: 2, Header: "X-Aqueduct-Max-Concurrent"}}, open: 2},
		"rps":            {said: pace.Signal{Status: 200, RPS: pace.Hint[float64]{Value: 1, Header: "X-Aqueduct-Rps"}}, open: 1},
		"breaker":        {said: pace.Signal{Status: 429, Overload: pace.Overload{Kind: pace.BreakerQueue, Reason: pace.Overloaded}}},
		"pause":          {said: pace.Signal{Status: 200}, paused: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				paused := false
				r := newFixture(Config{Settings: func(string) pace.Settings {
					return pace.Settings{RPS: 1000, MaxConcurrent: 1000, Breaker: pace.Cooldown{Default: time.Hour}, HintTTL: time.Hour}
				}, Paused: func(string) bool { return paused }})
				stop := r.start(t)
				defer stop()
				synctest.Wait()
				l := laneOf("api", 1)
				_, ok := r.direct(l, runner(func(t *Turn) Verdict { t.Release(c.said); return Ended }))
				r.idle(t)
				paused = c.paused
				r.Reconfigure(nil)
				time.Sleep(time.Minute)
				h, open := newHeld(), 0
				for range 5 {
					if _, ok := r.direct(l, h); ok {
						open++
					}
				}
				if !ok || open != c.open {
					t.Errorf("%d direct attempts, want %d", open, c.open)
				}
				for range open {
					h.ends <- Ended
				}
			})
		})
	}
}

// A direct attempt frees its slot if it never starts, and however it ends.
func TestDirectAttemptsFreeTheirSlots(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(Config{Settings: settings(1000, 1), Runner: runner(func(*Turn) Verdict { return Ended })})
		stop := r.start(t)
		synctest.Wait()
		l := laneOf("api", 1)
		p, _, _ := r.Direct(l, id(1), nil)
		p.Cancel()
		p.Cancel()
		if p.Start(job.Entry{}, nil, nil) {
			t.Error("a cancelled reservation started")
		}
		_, _ = r.direct(l, runner(func(*Turn) Verdict { panic("broken") }))
		r.idle(t)
		if s := r.Stats(); s != (Stats{}) {
			t.Errorf("left %+v", s)
		}
		e, _ := r.direct(l, runner(func(*Turn) Verdict { return Waits }))
		r.idle(t)
		if s := r.Stats(); s.Backlog != 1 || s.InFlight != 0 {
			t.Errorf("with one that waits for its retry there is %+v", s)
		}
		if p, _, _ := r.Direct(l, id(50), nil); p != nil {
			t.Error("a direct attempt bypassed a job that is scheduled for a retry")
		}
		r.Resume(l, e.ID).Push(r.disk.insert(l, e.ID), nil)
		r.idle(t)
		late, _, _ := r.Direct(l, id(60), nil)
		stop()
		e = r.disk.insert(l, id(60))
		if late.Start(e, nil, newHeld()) {
			t.Error("a job started after the queue stopped")
		}
		late.Push(e, nil)
		if s := r.Stats(); s.Waiting != 1 || s.InFlight != 0 || s.Backlog != 1 {
			t.Errorf("the job of it waits with %+v", s)
		}
		stop = r.start(t)
		synctest.Wait()
		r.idle(t)
		r.empty(t)
		stop()
	})
}
