package agenda_test

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/aquifer-fleet/aquifer/internal/testkit/logbook"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// bubble runs a test in virtual time.
func bubble(t *testing.T, f func(t *testing.T)) { t.Helper(); synctest.Test(t, f) }

// fixture is a scheduler with a store and with queues that are not running, so requeued jobs stay queued.
type fixture struct {
	t    *testing.T
	disk *storetest.Disk
	*skewedStore
	calls, deliveries *queue.Queue
	agenda            *agenda.Agenda
	log               logbook.Book
	fail              func(ctx context.Context, s job.Snapshot) error

	ids  uint64
	stop context.CancelFunc
	done chan struct{}
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	r := &fixture{t: t, disk: storetest.NewDisk(t)}
	s, err := r.disk.Open()
	if err != nil {
		t.Fatal(err)
	}
	r.skewedStore = &skewedStore{Store: s}
	r.calls, r.deliveries = r.queue(job.Calls), r.queue(job.Deliveries)
	r.fail = r.finish
	r.agenda = agenda.New(agenda.Config{
		Store: r.skewedStore, Calls: r.calls, Deliveries: r.deliveries, Sweep: 10 * time.Second,
		Logger: r.log.Logger(),
		Fail:   func(ctx context.Context, s job.Snapshot) error { return r.fail(ctx, s) },
	})
	return r
}

func (r *fixture) queue(l job.Line) *queue.Queue {
	return queue.New(queue.Config{
		Line: l, Backlog: r.Store, Window: 4, Settings: func(string) pace.Settings { return pace.Settings{RPS: 1, MaxConcurrent: 1} },
	})
}

// start runs the scheduler until the test ends or halt is called.
func (r *fixture) start() {
	ctx, cancel := context.WithCancel(r.t.Context())
	r.stop, r.done = cancel, make(chan struct{})
	go func() {
		defer close(r.done)
		if err := r.agenda.Run(ctx); err != nil {
			r.t.Error(err)
		}
	}()
	r.t.Cleanup(r.halt)
}

func (r *fixture) halt() {
	r.stop()
	<-r.done
}

// finish fails a job whose deadline passed. It finishes the webhook delivery immediately, because these tests do not need it.
func (r *fixture) finish(ctx context.Context, s job.Snapshot) error {
	next, ok := s.State.Finish(job.End{
		Status: job.Failed, At: time.Now().UnixMilli(), Keep: time.Hour.Milliseconds(), Reason: string(job.DeadlineExceeded),
	})
	if !ok {
		return store.ErrStale
	}
	if _, err := r.Finish(ctx, store.Finish{Job: s.Job, Next: next}); err != nil {
		return err
	}
	return r.Settle(ctx, s.Job.ID, job.Webhook{State: job.WebhookDelivered})
}

// insert stores and enqueues a job with a deadline.
func (r *fixture) insert(deadline time.Time) *job.Job {
	r.t.Helper()
	j := r.job(deadline)
	place := r.calls.Reserve(j.Lane(), j.ID)
	got, err := r.Insert(r.t.Context(), j, store.Default)
	r.ok(err)
	place.Push(got.Entry, nil)
	r.agenda.Wake(deadline)
	return j
}

func (r *fixture) job(deadline time.Time) *job.Job {
	r.ids++
	j := &job.Job{Deadline: deadline.UnixMilli(), CreatedAt: time.Now().UnixMilli(), Request: job.Request{
		UserID: "u", URL: "http://target.test/", Method: "POST", WebhookURL: "http://receiver.test/", MaxRetries: 4,
	}}
	binary.BigEndian.PutUint64(j.ID[8:], r.ids)
	j.Request.KeyName = j.ID.String()
	return j
}

// retry stores a job that is scheduled for a retry. It does not call Wake.
func (r *fixture) retry(due, deadline time.Time) *job.Job {
	r.t.Helper()
	j := r.job(deadline)
	got, err := r.Insert(r.t.Context(), j, store.Default)
	r.ok(err)
	begun, _ := job.State{}.Begin(1)
	r.ok(r.Begin(r.t.Context(), got.Entry, begun, time.Now()))
	next, ok := begun.Retry(job.Attempt{Number: 1, Status: 503}, due.UnixMilli())
	if !ok {
		r.t.Fatal("no retry")
	}
	r.ok(r.Retry(r.t.Context(), got.Entry, next))
	r.calls.RestoreWaiting(j.Lane(), j.ID)
	return j
}

// pendingDelivery stores a job whose webhook delivery is scheduled for a retry. It does not call Wake.
func (r *fixture) pendingDelivery(due time.Time) *job.Job {
	r.t.Helper()
	j := r.job(time.Now().Add(time.Hour))
	_, err := r.Insert(r.t.Context(), j, store.Default)
	r.ok(err)
	next, _ := job.State{}.Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: time.Hour.Milliseconds()})
	e, err := r.Finish(r.t.Context(), store.Finish{Job: j, Next: next})
	r.ok(err)
	r.ok(r.Postpone(r.t.Context(), e, job.Webhook{State: job.WebhookPending, Attempts: 1, DueAt: due.UnixMilli()}))
	r.deliveries.RestoreWaiting(j.WebhookLane(), j.ID)
	return j
}

func (r *fixture) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *fixture) state(j *job.Job) job.State {
	r.t.Helper()
	s, err := r.Get(r.t.Context(), j.ID)
	r.ok(err)
	return s.State
}

// waits reports whether the job is queued, both in the store and in memory.
func (r *fixture) waits(j *job.Job) bool {
	r.t.Helper()
	s := r.state(j)
	_, ok, err := r.calls.Standing(r.t.Context(), job.Entry{Lane: j.Lane(), Order: s.Order, ID: j.ID})
	r.ok(err)
	if onDisk := s.Order != 0 && s.DueAt == 0; onDisk != ok {
		r.t.Errorf("job %s: on the disk %v, in the queue %v", j.ID, onDisk, ok)
	}
	return ok
}

// failed reports whether the job failed on its deadline.
func (r *fixture) failed(j *job.Job) bool {
	r.t.Helper()
	return r.state(j).Reason == string(job.DeadlineExceeded)
}

// backlog checks how many jobs are unfinished, and how many of those are queued.
func (r *fixture) backlog(all, waiting int) {
	r.t.Helper()
	if s := r.calls.Stats(); s.Backlog != all || s.Waiting != waiting {
		r.t.Errorf("calls %+v, want %d, of them %d waiting", s, all, waiting)
	}
}

// skewedStore wraps a store with a clock offset and counts calls.
type skewedStore struct {
	store.Store
	// onDue is called on each call to Due, which returns its error.
	onDue func() error
	// onExpire replaces Expire.
	onExpire func(limit int) int

	mu  sync.Mutex // guards what follows
	off time.Duration
	// dues and expires count calls, and gone counts deleted jobs.
	dues, expires, gone int
}

// jump simulates a jump of the wall clock by shifting the time that the store sees.
func (v *skewedStore) jump(d time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.off += d
}

func (v *skewedStore) Due(ctx context.Context, now time.Time, limit int) ([]store.Due, time.Time, error) {
	v.mu.Lock()
	v.dues++
	off := v.off
	v.mu.Unlock()
	if v.onDue != nil {
		if err := v.onDue(); err != nil {
			return nil, time.Time{}, err
		}
	}
	due, next, err := v.Store.Due(ctx, now.Add(off), limit)
	if !next.IsZero() {
		next = next.Add(-off)
	}
	return due, next, err
}

func (v *skewedStore) Expire(ctx context.Context, now time.Time, limit int) (int, error) {
	if v.onExpire != nil {
		return v.onExpire(limit), nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.expires++
	n, err := v.Store.Expire(ctx, now, limit)
	v.gone += n
	return n, err
}

func (v *skewedStore) removed() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.gone
}

// polls returns the number of calls to Due since polls was last called.
func (v *skewedStore) polls() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.dues
	v.dues = 0
	return n
}
