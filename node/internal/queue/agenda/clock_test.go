package agenda_test

import (
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func in(d time.Duration) time.Time { return time.Now().Add(d) }

// asleep advances virtual time and waits for the resulting work to finish.
func asleep(d time.Duration) {
	synctest.Sleep(d)
}

func TestRetryComesBackOnTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		j := r.retry(in(10*time.Second), in(time.Hour))
		r.start()
		asleep(10*time.Second - time.Millisecond)
		if r.waits(j) {
			t.Error("it came back too early")
		}
		r.backlog(1, 0)
		asleep(time.Millisecond)
		if !r.waits(j) || r.state(j).Tried != 1 {
			t.Errorf("it did not come back: %+v", r.state(j))
		}
		r.backlog(1, 1)
	})
}

func TestDeliveryComesBackOnTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.pendingDelivery(in(10 * time.Second))
		r.start()
		asleep(10*time.Second - time.Millisecond)
		if s := r.deliveries.Stats(); s.Waiting != 0 || s.Backlog != 1 {
			t.Errorf("before: %+v", s)
		}
		asleep(time.Millisecond)
		if s := r.deliveries.Stats(); s.Waiting != 1 || s.Backlog != 1 {
			t.Errorf("after: %+v", s)
		}
	})
}

func TestItemsDueAtStartup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		due, late := r.retry(in(-time.Hour), in(time.Hour)), r.insert(in(-time.Hour))
		r.start()
		synctest.Wait()
		if !r.waits(due) || !r.failed(late) {
			t.Errorf("got %+v, %+v", r.state(due), r.state(late))
		}
		r.backlog(1, 1)
	})
}

func TestWakeMovesNextPollEarlier(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.start()
		synctest.Wait() // the scheduler sleeps, because nothing is due
		j := r.retry(in(5*time.Second), in(time.Hour))
		r.agenda.Wake(in(5 * time.Second))
		asleep(5 * time.Second)
		if !r.waits(j) {
			t.Errorf("got %+v", r.state(j))
		}
	})
}

// Wake with a time in the past, or just about to pass, causes an immediate poll.
func TestWakeForThePast(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.start()
		synctest.Wait()
		for _, at := range []time.Time{in(0), in(-time.Hour), {}} {
			j := r.retry(in(-time.Hour), in(time.Hour))
			r.agenda.Wake(at)
			synctest.Wait()
			if !r.waits(j) {
				t.Errorf("woken for %v: %+v", at, r.state(j))
			}
		}
	})
}

func TestWakeCausesNoNeedlessPoll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.retry(in(30*time.Second), in(time.Hour))
		r.start()
		synctest.Wait()
		r.polls()
		for range 1000 {
			r.agenda.Wake(in(24 * time.Hour))
			r.agenda.Wake(in(31 * time.Second))
			r.agenda.Wake(time.UnixMilli(math.MaxInt64))
		}
		asleep(29 * time.Second)
		if n := r.polls(); n != 0 {
			t.Errorf("polled %d times", n)
		}
	})
}

// Each new job calls Wake with its deadline, which is usually a day ahead.
func TestNewJobsCauseNoPollWhileNothingIsDue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.start()
		synctest.Wait()
		r.polls()
		for range 10 {
			r.agenda.Wake(in(24 * time.Hour))
			synctest.Wait()
		}
		if n := r.polls(); n != 0 {
			t.Errorf("polled %d times", n)
		}
	})
}

// A Wake during a poll is not lost, and a Wake for the distant future causes no extra poll.
func TestWakeDuringPoll(t *testing.T) {
	for name, tt := range map[string]struct {
		at    time.Duration
		looks int
	}{"soon": {10 * time.Millisecond, 2}, "far ahead": {time.Hour, 1}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newFixture(t)
				var once sync.Once
				r.onDue = func() error {
					once.Do(func() { r.agenda.Wake(in(tt.at)) })
					return nil
				}
				r.start()
				asleep(30 * time.Second)
				if n := r.polls(); n != tt.looks {
					t.Errorf("polled %d times, want %d", n, tt.looks)
				}
			})
		})
	}
}

// Many goroutines schedule retries while the scheduler runs, and no retry is missed or late.
func TestWakeRaces(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.start()
		var mu sync.Mutex
		var all sync.WaitGroup
		for i := range 10 {
			all.Go(func() {
				for n := range 15 {
					time.Sleep(time.Duration(i*n%7) * time.Millisecond)
					mu.Lock()
					at := in(time.Duration(i*n%11) * time.Millisecond)
					j := r.retry(at, in(time.Hour))
					mu.Unlock()
					r.agenda.Wake(at)
					time.Sleep(time.Until(at) + time.Millisecond)
					if s := r.state(j); s.DueAt != 0 {
						t.Errorf("still due %v after its time: %+v", time.Since(time.UnixMilli(s.DueAt)), s)
					}
				}
			})
		}
		all.Wait()
		synctest.Wait()
		r.backlog(150, 150)
	})
}

// A forward clock jump makes items due that the scheduler's timer does not expect yet.
func TestClockJumpsForward(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		due, late := r.retry(in(3*time.Hour), in(30*time.Hour)), r.insert(in(3*time.Hour))
		r.start()
		asleep(time.Second)
		r.jump(3 * time.Hour)
		asleep(time.Minute)
		if !r.waits(due) || !r.failed(late) {
			t.Errorf("got %+v, %+v", r.state(due), r.state(late))
		}
	})
}

// A backward clock jump postpones items, and the scheduler does not spin meanwhile.
func TestClockJumpsBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		j := r.retry(in(10*time.Second), in(30*time.Hour))
		r.start()
		asleep(time.Second)
		r.jump(-time.Hour)
		r.polls()
		asleep(time.Hour - time.Second)
		if n := r.polls(); r.waits(j) || n < 59 || n > 62 {
			t.Errorf("polled %d times in an hour: %+v", n, r.state(j))
		}
		asleep(11 * time.Second)
		if !r.waits(j) {
			t.Errorf("got %+v", r.state(j))
		}
	})
}

func TestRunStartsAndStops(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		for range 3 {
			r.start()
			r.halt()
			r.halt()
		}
		j := r.retry(in(0), in(time.Hour))
		r.start()
		synctest.Wait()
		if !r.waits(j) {
			t.Errorf("got %+v", r.state(j))
		}
	})
}
