package intake_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

// insertRecorder is a store that records the calls that add new jobs, and can delay each of them.
type insertRecorder struct {
	store.Store
	took time.Duration

	mu                     sync.Mutex // guards the rest
	waiting, begun, joined int
}

func (s *insertRecorder) count(n *int) {
	time.Sleep(s.took)
	s.mu.Lock()
	defer s.mu.Unlock()
	*n++
}

func (s *insertRecorder) Insert(ctx context.Context, j *job.Job, d store.Durability) (store.Inserted, error) {
	s.count(&s.waiting)
	return s.Store.Insert(ctx, j, d)
}

func (s *insertRecorder) InsertBegun(ctx context.Context, j *job.Job, at time.Time, d store.Durability) (store.Inserted, error) {
	s.count(&s.begun)
	return s.Store.InsertBegun(ctx, j, at, d)
}

func (s *insertRecorder) Join(ctx context.Context, id job.ID) error {
	s.count(&s.joined)
	return s.Store.Join(ctx, id)
}

// paced gives a fixture's intake a running queue, and returns the recorder of its store calls.
func (r *fixture) paced(s pace.Settings, run queue.Runner) *insertRecorder {
	r.calls = queue.New(queue.Config{
		Line: job.Calls, Backlog: r.Store, Runner: run, Settings: func(string) pace.Settings { return s },
	})
	stored := &insertRecorder{Store: r.Store}
	r.intake.Calls, r.intake.Store = r.calls, stored
	return stored
}

// A job is stored as started if its target can take it immediately, and as queued otherwise.
func TestJobIsStoredAsStarted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		ends := make(chan queue.Verdict)
		stored := r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 1}, blockingRunner(ends))
		end := func(n int) {
			for range n {
				ends <- queue.Ended
			}
			synctest.Wait()
		}
		for _, step := range []struct {
			why            string
			edit           func(*job.Request)
			waiting, begun int
			then           func()
		}{
			{"turns do not start yet", nil, 1, 0, func() { r.turning() }},
			{"the first one has the slot", nil, 2, 0, func() { end(2) }},
			{"nothing waits", nil, 2, 1, nil},
			{"the slot is taken again", nil, 3, 1, func() { end(2) }},
			{"it is too late for it", func(q *job.Request) { q.ExecuteBefore = time.Now().UnixMilli() }, 4, 1, func() { end(1) }},
			{"the attempt that may be lost is the only one", func(q *job.Request) { q.MaxRetries = 0 }, 5, 1, func() { end(1) }},
		} {
			q := request("u", step.why)
			if step.edit != nil {
				step.edit(q)
			}
			r.accepted(q)
			if stored.waiting != step.waiting || stored.begun != step.begun {
				t.Fatalf("%s: %d were queued and %d have started, want %d and %d",
					step.why, stored.waiting, stored.begun, step.waiting, step.begun)
			}
			if step.then != nil {
				step.then()
			}
		}
		if n := r.calls.Stats(); n != (queue.Stats{}) || stored.joined != 0 {
			t.Errorf("left %+v, and %d had to wait after all", n, stored.joined)
		}
	})
}

// starts records when jobs started.
type starts struct {
	mu sync.Mutex
	at []time.Time
}

func (s *starts) Run(context.Context, *queue.Turn) queue.Verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.at = append(s.at, time.Now())
	return queue.Ended
}

// Jobs that a slow disk releases together do not reach the target in a burst.
func TestASlowDiskMakesNoBurst(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const rate, jobs = 20, 40
		r, calls := newFixture(t), &starts{}
		stored := r.paced(pace.Settings{RPS: rate, MaxConcurrent: jobs}, calls)
		r.turning()
		stored.took = 500 * time.Millisecond
		var all sync.WaitGroup
		for n := range jobs {
			all.Go(func() { r.accepted(request("u", strconv.Itoa(n))) })
			if n%10 == 9 {
				time.Sleep(100 * time.Millisecond)
			}
		}
		all.Wait()
		synctest.Sleep(time.Minute)
		if len(calls.at) != jobs || stored.begun == 0 {
			t.Fatalf("%d calls of %d jobs, %d stored as started", len(calls.at), jobs, stored.begun)
		}
		for i := range calls.at {
			for k := range calls.at[:i] {
				if allowed := 1 + rate*(calls.at[i].Sub(calls.at[k])+pace.Slack).Seconds(); float64(i-k+1) > allowed+0.01 {
					t.Fatalf("%d calls in %v", i-k+1, calls.at[i].Sub(calls.at[k]))
				}
			}
		}
	})
}

// A job that was stored as started but has to wait is queued like any other.
func TestJobStoredAsStartedFallsBackToQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		stored := r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 1}, &starts{})
		stop := r.turning()
		r.intake.Store = hookedStore{Store: stored, insert: func(context.Context) error { stop(); return nil }}
		got := r.accepted(request("u", "k"))
		if s := r.get(got.ID).State; stored.begun != 1 || stored.joined != 1 || s.Tried != 0 {
			t.Errorf("%d have started, %d had to wait after all, and the job is %+v", stored.begun, stored.joined, s)
		}
		r.backlog(1, 0)
	})
}

// A job that cannot be stored leaves its expected permit to other jobs.
func TestFailedInsertReleasesExpectedPermit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		stored := r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 1}, &starts{})
		r.turning()
		r.intake.Store = hookedStore{Store: stored, insert: func(context.Context) error { return errors.New("disk on fire") }}
		_, err := r.submit(request("u", "k"))
		r.fails(err, fault.Unavailable)
		if n := r.calls.Stats(); n != (queue.Stats{}) {
			t.Errorf("left %+v", n)
		}
		r.intake.Store = stored
		r.accepted(request("u", "k"))
		if stored.begun != 1 {
			t.Error("Expect returned false for the next job")
		}
	})
}

// Of jobs that are stored concurrently, no more expect to start immediately than there are permits.
func TestOnlyOneJobExpectsTheOnlyPermit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, calls := newFixture(t), &starts{}
		stored := r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 1}, calls)
		r.turning()
		stored.took = time.Second
		var both sync.WaitGroup
		both.Go(func() { r.accepted(request("u", "1")) })
		both.Go(func() { r.accepted(request("u", "2")) })
		both.Wait()
		synctest.Wait()
		if stored.begun != 1 || stored.waiting != 1 || len(calls.at) != 2 {
			t.Errorf("%d have started, %d were queued, %d were called", stored.begun, stored.waiting, len(calls.at))
		}
	})
}

// A job that has to wait after all is not lost if the store at first fails to record that.
func TestUndoOfStartIsRetried(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, calls := newFixture(t), &starts{}
		stored := r.paced(pace.Settings{RPS: 1, MaxConcurrent: 1}, calls)
		r.turning()
		overtaken := false
		r.intake.Store = hookedStore{Store: stored, insert: func(context.Context) error {
			if !overtaken { // by another tenant's job, which takes the permit
				overtaken = true
				r.accepted(request("other", "k"))
			}
			return nil
		}}
		r.disk.SetFault(storetest.Failing("Join", 1, false))
		r.accepted(request("u", "k"))
		synctest.Sleep(time.Minute)
		if len(calls.at) != 2 {
			t.Errorf("%d of 2 accepted jobs were called", len(calls.at))
		}
	})
}

// hintingRunner is a target that asks for a rate limit.
type hintingRunner struct {
	starts
	rps float64
}

func (a *hintingRunner) Run(ctx context.Context, t *queue.Turn) queue.Verdict {
	t.Depart(ctx)
	t.Release(pace.Signal{Status: 200, RPS: pace.Hint[float64]{Value: a.rps, Header: "X-Aqueduct-Rps"}})
	return a.starts.Run(ctx, t)
}

// Direct attempts obey the rate that the target asked for, even after a slow disk releases them together.
func TestSlowDiskCausesNoBurstOfDirectAttempts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, calls := newFixture(t), &hintingRunner{rps: 5}
		r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 100}, calls)
		r.turning()
		call := func(key string) {
			_, err := r.intake.Submit(t.Context(), intake.Submission{Request: request("u", key), Direct: calls, DirectOnly: true})
			if err != nil && !errors.Is(err, intake.ErrNotDirect) {
				t.Error(err)
			}
		}
		call("first")
		time.Sleep(time.Second)
		stuck := time.Now().Add(10 * time.Second)
		r.intake.Store = hookedStore{Store: r.Store, insert: func(context.Context) error { time.Sleep(time.Until(stuck)); return nil }}
		var all sync.WaitGroup
		for i := range 100 {
			all.Go(func() { call(strconv.Itoa(i)) })
			time.Sleep(100 * time.Millisecond)
		}
		all.Wait()
		synctest.Wait()
		if n := len(calls.at); n != 2 {
			t.Errorf("%d calls at once", n-1)
		}
	})
}

// A direct attempt whose insert is slow is not blocked by its own reservation.
func TestSlowInsertDoesNotBlockDirectAttempt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r, calls := newFixture(t), &hintingRunner{rps: 1}
		stored := r.paced(pace.Settings{RPS: 1000, MaxConcurrent: 100}, calls)
		stored.took = 100 * time.Millisecond
		r.turning()
		for i := range 5 {
			got, err := r.intake.Submit(t.Context(), intake.Submission{Request: request("u", strconv.Itoa(i)), Direct: calls})
			if err != nil || !got.Direct {
				t.Errorf("call %d had to wait: %+v, %v", i, got, err)
			}
			time.Sleep(time.Second)
		}
	})
}
