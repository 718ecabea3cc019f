package agenda_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

func TestManyAreDue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const each = 100
		r := newFixture(t)
		for range each {
			r.retry(in(0), in(time.Hour))
			r.insert(in(0))
			r.pendingDelivery(in(0))
		}
		var now, most atomic.Int32
		r.fail = func(ctx context.Context, s job.Snapshot) error {
			most.Store(max(most.Load(), now.Add(1)))
			defer now.Add(-1)
			time.Sleep(time.Millisecond)
			return r.finish(ctx, s)
		}
		start := time.Now()
		r.start()
		asleep(time.Second - time.Millisecond)
		r.backlog(each, each)
		if s := r.deliveries.Stats(); s.Backlog != each || s.Waiting != each {
			t.Errorf("deliveries %+v", s)
		}
		if n := r.polls(); n > 3*each/256+2 {
			t.Errorf("polled %d times", n)
		}
		if n := most.Load(); n < 16 || n > 64 {
			t.Errorf("%d at a time, after %v", n, time.Since(start))
		}
	})
}

// A job that is only on disk when its deadline passes fails too.
func TestDeadlinesOfJobsOnlyOnDisk(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		var late, kept []*job.Job
		for range 20 {
			late = append(late, r.insert(in(time.Minute)))
			kept = append(kept, r.insert(in(time.Hour)))
		}
		r.start()
		asleep(time.Minute)
		for _, j := range late {
			if !r.failed(j) {
				t.Errorf("got %+v", r.state(j))
			}
		}
		for _, j := range kept {
			if r.failed(j) || !r.waits(j) {
				t.Errorf("got %+v", r.state(j))
			}
		}
		r.backlog(20, 20)
	})
}

// A reserved or running job is left alone, and is checked again until its deadline can be applied.
func TestDeadlineOfReservedOrRunningJob(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		j := r.job(in(time.Second))
		place := r.calls.Reserve(j.Lane(), j.ID)
		got, err := r.Insert(t.Context(), j, store.Default)
		r.ok(err)
		r.agenda.Wake(in(time.Second))
		r.start()
		asleep(10 * time.Second)
		if n := r.polls(); r.failed(j) || n < 8 || n > 14 {
			t.Errorf("polled %d times: %+v", n, r.state(j))
		}
		place.Push(got.Entry, nil)
		asleep(time.Second)
		if !r.failed(j) {
			t.Errorf("got %+v", r.state(j))
		}
		r.backlog(0, 0)
	})
}

// Many items that cannot be processed yet do not block the others.
func TestStuckDeadlinesDoNotBlockOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		for range 300 {
			j := r.job(in(0))
			r.calls.Reserve(j.Lane(), j.ID)
			_, err := r.Insert(t.Context(), j, store.Default)
			r.ok(err)
		}
		late, due := r.insert(in(time.Millisecond)), r.retry(in(time.Millisecond), in(time.Hour))
		r.start()
		asleep(time.Second)
		if !r.failed(late) || !r.waits(due) {
			t.Errorf("got %+v, %+v", r.state(late), r.state(due))
		}
		if n := r.polls(); n > 10 {
			t.Errorf("polled %d times", n)
		}
	})
}

// A job's retry and deadline are due together, so the job is requeued and then withdrawn.
func TestRetryAndDeadlineTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.fail = func(ctx context.Context, s job.Snapshot) error {
			time.Sleep(time.Millisecond) // so that both overlap if that is possible
			return r.finish(ctx, s)
		}
		var all []*job.Job
		for range 20 {
			all = append(all, r.retry(in(time.Second), in(time.Second)))
		}
		r.start()
		asleep(2 * time.Second)
		for _, j := range all {
			if !r.failed(j) {
				t.Errorf("got %+v", r.state(j))
			}
		}
		r.backlog(0, 0)
	})
}

// Each store operation takes effect exactly once, whether its failed tries were applied or not.
func TestStepsFail(t *testing.T) {
	for _, method := range []string{"Requeue", "Finish"} {
		for _, landed := range []bool{false, true} {
			for _, n := range []int{1, 5, 300} {
				t.Run(fmt.Sprintf("%s/landed=%v/%d", method, landed, n), func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						r := newFixture(t)
						r.fail = r.certainly
						var due, late []*job.Job
						for range 5 {
							due, late = append(due, r.retry(in(0), in(time.Hour))), append(late, r.insert(in(0)))
							r.pendingDelivery(in(0))
						}
						r.disk.SetFault(storetest.Failing(method, n, landed))
						r.start()
						asleep(5 * time.Minute)
						for _, j := range due {
							if !r.waits(j) {
								t.Errorf("retry: %+v", r.state(j))
							}
						}
						for _, j := range late {
							if !r.failed(j) {
								t.Errorf("deadline: %+v", r.state(j))
							}
						}
						r.backlog(5, 5)
						if s := r.deliveries.Stats(); s.Backlog != 5 || s.Waiting != 5 {
							t.Errorf("deliveries %+v", s)
						}
						if lines := r.log.Count("step=do"); lines > 70 || lines == 0 && !landed {
							t.Errorf("%d lines", lines)
						}
					})
				})
			}
		}
	}
}

// More than one batch is due and every item fails. The scheduler retries once a second and no more often.
func TestFailingItemsAreRetriedOnceASecond(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		for range 260 {
			r.retry(in(0), in(time.Hour))
		}
		back := in(4 * time.Second)
		r.disk.SetFault(func(m string) (bool, error) {
			if m == "Requeue" && time.Now().Before(back) {
				return false, storetest.ErrDisk
			}
			return true, nil
		})
		r.start()
		asleep(4*time.Second - time.Millisecond)
		if n := r.polls(); n != 4 || r.log.Count("step=do") != 4 {
			t.Errorf("polled %d times and logged %d times", n, r.log.Count("step=do"))
		}
		r.backlog(260, 0)
		asleep(time.Second)
		r.backlog(260, 260)
	})
}

// certainly is like finish, but checks whether a failed write was applied, as the real implementation does.
func (r *fixture) certainly(ctx context.Context, s job.Snapshot) error {
	return store.Certain(ctx, r.Store, s.Job.ID,
		func(ctx context.Context) error { return r.finish(ctx, s) },
		func(now job.Snapshot) bool { return now.State.Phase().Ended() })
}

// A job that cannot be finished does not block the others, and is retried every second.
func TestFailingItemDoesNotBlockOthers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		bad := r.insert(in(0))
		var tries atomic.Int32
		var mended atomic.Bool
		r.fail = func(ctx context.Context, s job.Snapshot) error {
			if s.Job.ID == bad.ID && !mended.Load() {
				tries.Add(1)
				return storetest.ErrDisk
			}
			return r.finish(ctx, s)
		}
		var others []*job.Job
		for range 300 {
			others = append(others, r.insert(in(time.Millisecond)))
		}
		due := r.retry(in(time.Millisecond), in(time.Hour))
		r.start()
		asleep(time.Second)
		if !r.waits(due) || slices.ContainsFunc(others, func(j *job.Job) bool { return !r.failed(j) }) {
			t.Error("it blocks the others")
		}
		r.backlog(2, 2)
		before := tries.Load()
		asleep(time.Minute)
		if n := tries.Load() - before; n < 55 || n > 65 || r.log.Count(storetest.ErrDisk.Error()) > 80 {
			t.Errorf("%d tries in a minute, %d lines", n, r.log.Count(storetest.ErrDisk.Error()))
		}
		mended.Store(true)
		asleep(time.Second)
		r.backlog(1, 1)
	})
}

func TestDueCannotBeRead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		j := r.retry(in(0), in(time.Hour))
		back := in(10 * time.Second)
		r.onDue = func() error {
			if time.Now().Before(back) {
				return storetest.ErrDisk
			}
			return nil
		}
		r.start()
		asleep(10*time.Second - time.Millisecond)
		if n := r.polls(); n != 10 || r.log.Count("step=read") != 10 {
			t.Errorf("polled %d times and logged %d times", n, r.log.Count("step=read"))
		}
		asleep(time.Millisecond)
		if !r.waits(j) {
			t.Errorf("got %+v", r.state(j))
		}
	})
}

// The store is closed while the scheduler runs, as in a shutdown that timed out. No error is logged.
func TestClosedStore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.retry(in(5*time.Second), in(time.Hour))
		r.start()
		synctest.Wait()
		r.ok(r.Close())
		asleep(20 * time.Second)
		if log := r.log.String(); log != "" {
			t.Errorf("it says %s", log)
		}
	})
}
