package queue

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// stallingRunner stalls each job before it sends, as a slow store would.
type stallingRunner struct {
	until time.Time // the store stalls

	mu   sync.Mutex // guards left
	left []time.Time
}

func (s *stallingRunner) Run(ctx context.Context, t *Turn) Verdict {
	time.Sleep(max(time.Until(s.until), time.Second))
	if !t.Depart(ctx) {
		return Unsent
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left = append(s.left, time.Now())
	return Ended
}

func (s *stallingRunner) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.left)
}

// Requests that stalled together are sent at the rate limit. A constant stall does not lower the throughput.
func TestStalledRequestsAreSentAtTheRateLimit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		run := &stallingRunner{until: time.Now().Add(10 * time.Second)}
		q := newFixture(Config{Settings: settings(10, 1000), Runner: run})
		stop := q.start(t)
		began := time.Now()
		q.add(laneOf("api", 1), 150)
		q.idle(t)
		stop()
		q.empty(t)
		for i := 1; i < len(run.left); i++ {
			if d := run.left[i].Sub(run.left[i-1]); d < 80*time.Millisecond {
				t.Fatalf("calls %d and %d left in %v", i-1, i, d)
			}
		}
		if took := time.Since(began); len(run.left) != 150 || took > 27*time.Second {
			t.Errorf("%d calls took %v", len(run.left), took)
		}
	})
}

// A single job that arrives too soon after a delayed send is still sent when the rate limit allows.
func TestSingleJobIsSentAfterReturningItsPermit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		run := &stallingRunner{until: time.Now().Add(15 * time.Second)}
		q := newFixture(Config{Settings: settings(0.1, 1), Runner: run})
		stop := q.start(t)
		for range 2 {
			q.add(laneOf("api", 1), 1)
			q.idle(t)
		}
		stop()
		q.empty(t)
		if d := run.left[1].Sub(run.left[0]); d < 9*time.Second || d > 12*time.Second {
			t.Errorf("they were sent in %v", d)
		}
	})
}

// Soon after a short stall, requests are again sent as soon as they get a permit, and no slot is held by a delayed send.
func TestSendsAreOnTimeAfterAStall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		began := time.Now()
		q := newFixture(Config{Settings: settings(50, 100), Runner: runner(func(turn *Turn) Verdict {
			if since := time.Since(began); since > time.Second && since < 1450*time.Millisecond {
				time.Sleep(1450*time.Millisecond - since)
			}
			if !turn.Depart(t.Context()) {
				return Unsent
			}
			return Ended
		})})
		q.add(laneOf("api", 1), 1000)
		stop := q.start(t)
		time.Sleep(2 * time.Second)
		if n := q.Stats().InFlight; n < 10 {
			t.Errorf("%d slots are taken after the stall", n)
		}
		for range 100 {
			time.Sleep(37 * time.Millisecond)
			if n := q.Stats().InFlight; time.Since(began) > 5*time.Second && n > 1 {
				t.Errorf("%d slots are taken after %v", n, time.Since(began))
			}
		}
		q.idle(t)
		stop()
		q.empty(t)
		if took := time.Since(began); took > 21*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// Delayed sends obey a rate that is lowered meanwhile, and the throughput recovers when the rate is raised again.
func TestDelayedSendsObeyLoweredRate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		run := &stallingRunner{until: time.Now().Add(time.Second)}
		q := newFixture(Config{Settings: settings(50, 100), Runner: run})
		q.add(laneOf("api", 1), 60)
		stop := q.start(t)
		time.Sleep(1010 * time.Millisecond)
		before := run.count()
		q.cfg.Settings = settings(0.01, 100)
		q.Reconfigure(nil)
		q.cfg.Settings = settings(1, 100)
		q.Reconfigure(nil)
		time.Sleep(10 * time.Second)
		if n := run.count() - before; n < 8 || n > 11 {
			t.Errorf("%d requests were sent in 10 s", n)
		}
		q.cfg.Settings = settings(50, 100)
		q.Reconfigure(nil)
		time.Sleep(5 * time.Second)
		if n := run.count(); n != 60 {
			t.Errorf("%d requests were sent soon after the rate was raised", n)
		}
		q.idle(t)
		stop()
		q.empty(t)
	})
}

// manualRunner passes permits to the test, which runs them itself.
type manualRunner struct {
	turns    chan *Turn
	verdicts chan Verdict
}

func (h manualRunner) Run(_ context.Context, t *Turn) Verdict {
	h.turns <- t
	return <-h.verdicts
}

// A delayed send waits briefly. It is revoked if its context ends or the target lowers its limits meanwhile.
func TestDelayedSendIsReleasedOrRevoked(t *testing.T) {
	const interval, moment = 250 * time.Millisecond, 100 * time.Millisecond
	for name, c := range map[string]struct {
		meanwhile func(q *Queue, first *Turn, cut context.CancelFunc)
		leaves    bool
		after     time.Duration
	}{
		"nothing happens":      {func(*Queue, *Turn, context.CancelFunc) {}, true, interval - 2*pace.Slack},
		"the attempts are cut": {func(_ *Queue, _ *Turn, cut context.CancelFunc) { cut() }, false, moment},
		"the target is paused": {func(q *Queue, _ *Turn, _ context.CancelFunc) {
			q.cfg.Paused = func(string) bool { return true }
			q.Reconfigure(nil)
		}, false, moment},
		"the target may have fewer at a time": {func(q *Queue, _ *Turn, _ context.CancelFunc) {
			q.cfg.Settings = settings(4, 1)
			q.Reconfigure(nil)
		}, false, moment},
		"the target asks its tenant to wait": {func(_ *Queue, first *Turn, _ context.CancelFunc) {
			first.Release(pace.Signal{Status: 429, Failed: true, Throttled: true, RetryAfter: pace.RetryAfter{Wait: time.Hour, OK: true}})
		}, false, moment},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				ctx, cut := context.WithCancel(t.Context())
				defer cut()
				hand := manualRunner{make(chan *Turn), make(chan Verdict)}
				q := newFixture(Config{Settings: settings(4, 2), Runner: hand})
				stop := q.start(t)
				q.add(laneOf("api", 1), 2)
				first, second := <-hand.turns, <-hand.turns
				time.Sleep(time.Second)
				if !first.Depart(ctx) {
					t.Error("the first request was not sent")
				}
				time.AfterFunc(moment, func() { c.meanwhile(q.Queue, first, cut) })
				from := time.Now()
				if leaves, took := second.Depart(ctx), time.Since(from); leaves != c.leaves || took != c.after {
					t.Errorf("left: %v, after %v", leaves, took)
				}
				if open := q.Stats().InFlight; !c.leaves && open > 1 {
					t.Errorf("%d slots are taken", open)
				}
				hand.verdicts <- Ended
				hand.verdicts <- Ended
				stop()
			})
		})
	}
}

// An Unsent job frees its slot and returns to the front of its tenant queue. It does not block the queue from stopping.
func TestUnsentJobKeepsItsPosition(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var paused atomic.Bool
		hand := manualRunner{make(chan *Turn), make(chan Verdict)}
		q := newFixture(Config{Window: 2, Settings: settings(1000, 1), Paused: func(string) bool { return paused.Load() }, Runner: hand})
		pause := func(p bool) {
			paused.Store(p)
			q.Reconfigure(nil)
		}
		stop := q.start(t)
		l := laneOf("api", 1)
		q.add(l, 5)
		turn := <-hand.turns
		pause(true)
		if turn.Depart(t.Context()) {
			t.Error("a request was sent to a paused target")
		}
		again := q.Reserve(l, turn.Entry.ID) // like a caller that only then learns that the job is unfinished
		hand.verdicts <- Unsent
		synctest.Wait()
		again.Cancel()
		if s := q.Stats(); s != (Stats{Backlog: 5, Waiting: 5, Targets: 1, Lanes: 1}) {
			t.Errorf("%+v", s)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := q.Settle(ctx); err != nil {
			t.Error(err)
		}
		pause(false)
		var order []job.ID
		for range 5 {
			order = append(order, (<-hand.turns).Entry.ID)
			hand.verdicts <- Ended
		}
		q.idle(t)
		stop()
		q.empty(t)
		if want := []job.ID{id(1), id(2), id(3), id(4), id(5)}; !slices.Equal(order, want) {
			t.Errorf("went in the order %v", order)
		}
	})
}

// A job that was stored as started and returns its permit is not lost, even if a concurrent store read missed it.
func TestUnsentJobIsNotLostDuringRefill(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var late atomic.Bool
		sent := make(chan job.ID, 10)
		back := make(chan Verdict)
		q := newFixture(Config{Window: 2, Settings: settings(1e9, 2), Runner: runner(func(turn *Turn) Verdict {
			if turn.Entry.ID == id(4) && late.CompareAndSwap(false, true) {
				return <-back
			}
			sent <- turn.Entry.ID
			time.Sleep(time.Second)
			return Ended
		})})
		l := laneOf("api", 1)
		stop := q.start(t)
		synctest.Wait()
		var places []*Place
		var entries []job.Entry
		for n := range 6 {
			places = append(places, q.Reserve(l, id(n+1)))
			entries = append(entries, q.disk.insert(l, id(n+1)))
		}
		begun := entries[3]
		q.disk.remove(begun)
		var once sync.Once
		q.disk.read = func(context.Context, job.Lane) error {
			once.Do(func() {
				q.disk.join(begun)
				back <- Unsent
				time.Sleep(time.Millisecond)
			})
			return nil
		}
		if !places[3].Start(begun, nil, nil) {
			t.Fatal("it did not start")
		}
		for _, n := range []int{0, 1, 2, 4, 5} {
			places[n].Push(entries[n], nil)
		}
		q.idle(t)
		stop()
		q.empty(t)
		if len(sent) != len(places) {
			t.Errorf("%d of %d jobs were sent", len(sent), len(places))
		}
	})
}
