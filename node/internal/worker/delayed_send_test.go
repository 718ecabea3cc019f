package worker_test

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// slowStore is slow to record the start of an attempt, and slow to undo it.
type slowStore struct {
	store.Store
	takes  func() time.Duration
	begins *atomic.Int32
}

func (s slowStore) Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error {
	s.begins.Add(1)
	time.Sleep(s.takes())
	return s.Store.Begin(ctx, e, next, startedAt)
}

func (s slowStore) Join(ctx context.Context, id job.ID) error {
	time.Sleep(s.takes())
	return s.Store.Join(ctx, id)
}

// slowFixture returns a node with some initial jobs and a slow store.
func slowFixture(t *testing.T, jobs int, settings pace.Settings, takes func() time.Duration, edit ...func(*job.Request)) (*fixture, *atomic.Int32) {
	t.Helper()
	var begins atomic.Int32
	r := newFixture(t, options{settings: settings, store: func(s store.Store) store.Store { return slowStore{s, takes, &begins} }})
	for i := range jobs {
		r.submit(request("u", strconv.Itoa(i), edit...))
	}
	return r, &begins
}

// stall makes the store block until a given time.
func stall(d time.Duration) func() time.Duration {
	end := time.Now().Add(d)
	return func() time.Duration { return max(time.Until(end), 0) }
}

// left returns the times at which requests reached the target, from a given time on.
func (r *fixture) left(from time.Time) (after []time.Duration) {
	for _, c := range r.target.all() {
		after = append(after, c.At.Sub(from))
	}
	return after
}

// Jobs that a slow store has stalled obey the limits that the target sends meanwhile, like all waiting jobs.
func TestStalledJobsObeyNewLimits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, _ := slowFixture(t, 100, pace.Settings{RPS: 10, MaxConcurrent: 100}, stall(10*time.Second))
		first := answer(429, "Retry-After", "60")
		r.target.script = func(context.Context, sent) dispatch.Outcome {
			defer func() { first = answer(200) }()
			return first
		}
		from := time.Now()
		r.start()
		defer r.stop()
		time.Sleep(69 * time.Second)
		if n := len(r.target.all()); n != 1 {
			t.Errorf("%d calls before the target wanted another one", n)
		}
		r.settled()
		for i, at := range r.left(from)[1:] {
			if at < 70*time.Second {
				t.Errorf("request %d was sent after %v", i, at)
			}
		}
	})
}

// An attempt that was never sent does not count. A job without retries keeps its one attempt, and a crash while the job waits
// is not counted against it.
func TestUnsentAttemptsDoNotCount(t *testing.T) {
	for name, fault := range map[string]storetest.Fault{
		"taken back": nil, "at the second try": storetest.Failing("Join", 1, false), "without an answer": storetest.Failing("Join", 1, true),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from := time.Now()
				r, _ := slowFixture(t, 4, pace.Settings{RPS: 0.1, MaxConcurrent: 4}, stall(15*time.Second), retries(0))
				r.disk.SetFault(fault)
				r.start()
				defer r.stop()
				for n, at := range []time.Duration{17 * time.Second, 24 * time.Second, 26 * time.Second, 34 * time.Second} {
					time.Sleep(time.Until(from.Add(at)))
					begun := 0
					for _, id := range r.ids {
						begun += r.get(id).State.Tried
					}
					if want := n/2 + 1; begun != want || len(r.target.all()) != want {
						t.Errorf("after %v %d have started, and %d were sent", at, begun, len(r.target.all()))
					}
				}
				r.settled()
				for i, at := range r.left(from) {
					if late := at - 15*time.Second - time.Duration(i)*10*time.Second; late.Abs() > 100*time.Millisecond {
						t.Errorf("request %d was sent after %v", i, at)
					}
				}
				for _, id := range r.ids {
					if s := r.get(id).State; s.Phase() != job.Completed || s.Tried != 1 || s.Crashes != 0 {
						t.Errorf("got %+v", s)
					}
				}
			})
		})
	}
}

// A constantly slow store does not lower the throughput. A store that releases attempts in rare batches does, but the wasted
// starts stay within the rate limit.
func TestPaceWithASlowStore(t *testing.T) {
	const rate, jobs = 10, 100
	for name, c := range map[string]struct {
		takes func() time.Duration
		most  time.Duration // total for all requests
	}{
		"each takes a second": {func() time.Duration { return time.Second }, 12 * time.Second},
		"a little more or less": {func() time.Duration {
			return time.Second + time.Duration(time.Now().UnixNano()/1e6*7919%200)*time.Millisecond
		}, 12 * time.Second},
		"in heaps": {func() time.Duration {
			return time.Until(time.Now().Truncate(2 * time.Second).Add(2 * time.Second))
		}, 40 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from := time.Now()
				r, begins := slowFixture(t, jobs, pace.Settings{RPS: rate, MaxConcurrent: jobs}, c.takes)
				r.start()
				defer r.stop()
				r.settled()
				left := r.left(from)
				if len(left) != jobs || slices.Max(left) > c.most {
					t.Errorf("%d calls took %v", len(left), slices.Max(left))
				}
				if n := int(begins.Load()); float64(n) > rate*slices.Max(left).Seconds()+1 {
					t.Errorf("%d attempts began", n)
				}
			})
		})
	}
}

// A stopping node does not wait for delayed sends, and the next process finds those jobs unchanged.
func TestStopWithStalledJobs(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := time.Now()
		r, _ := slowFixture(t, 4, pace.Settings{RPS: 0.1, MaxConcurrent: 4}, stall(35*time.Second), retries(0))
		r.start()
		time.Sleep(34 * time.Second)
		r.stop()
		if took := time.Since(from); took != 35*time.Second {
			t.Errorf("it stopped after %v", took)
		}
		tried := 0
		for _, id := range r.ids {
			tried += r.get(id).State.Tried
		}
		if left := len(r.target.all()); tried != 0 || left != 0 {
			t.Errorf("%d have started, and %d were sent", tried, left)
		}
	})
}

// A deadline that passes while the store undoes a start is noticed as soon as the undo completes.
func TestDeadlineOfStalledJob(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := time.Now()
		r, _ := slowFixture(t, 2, pace.Settings{RPS: 0.001, MaxConcurrent: 2}, func() time.Duration {
			return max(1100*time.Second-time.Since(from), 10*time.Second)
		}, before(from.Add(1105*time.Second)))
		r.start()
		defer r.stop()
		time.Sleep(1111 * time.Second)
		for _, id := range r.ids {
			if s := r.get(id).State; !s.Phase().Ended() {
				t.Errorf("it is still %+v", s)
			}
		}
		r.settled()
	})
}

// A stream still gets the final event after it was notified of an attempt that was then not sent.
func TestStreamOfStalledJob(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := time.Now()
		r, _ := slowFixture(t, 2, pace.Settings{RPS: 0.001, MaxConcurrent: 2}, stall(1100*time.Second), before(from.Add(1200*time.Second)))
		r.start()
		defer r.stop()
		// The store responds, but fails to undo the start for a while.
		r.disk.SetFault(func(m string) (bool, error) {
			if m == "Join" && time.Since(from) < 1110*time.Second {
				return false, storetest.ErrDisk
			}
			return true, nil
		})
		time.Sleep(1105 * time.Second)
		at := slices.IndexFunc(r.ids, func(id job.ID) bool { return r.get(id).State.Open() })
		l := r.listen(r.ids[at], true)
		r.settled()
		r.names(l, events.NameQueued, events.NameDispatching, events.NameFailed)
	})
}
