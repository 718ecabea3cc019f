package queue

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// disk is a Backlog in memory.
type disk struct {
	mu    sync.Mutex
	last  job.Order
	lanes map[job.Lane][]job.Entry
	// read, if set, is called with the result of each read before that is returned.
	read func(ctx context.Context, l job.Lane) error
}

func newDisk() *disk { return &disk{lanes: map[job.Lane][]job.Entry{}} }

// insert appends a job to a tenant queue.
func (d *disk) insert(l job.Lane, id job.ID) job.Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last++
	e := job.Entry{Lane: l, Order: d.last, ID: id}
	d.lanes[l] = append(d.lanes[l], e)
	return e
}

// join reinserts an entry at its original position.
func (d *disk) join(e job.Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.lanes[e.Lane]
	at, _ := slices.BinarySearchFunc(l, e.Order, func(x job.Entry, o job.Order) int { return cmp.Compare(x.Order, o) })
	d.lanes[e.Lane] = slices.Insert(l, at, e)
}

func (d *disk) remove(e job.Entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lanes[e.Lane] = slices.DeleteFunc(d.lanes[e.Lane], func(x job.Entry) bool { return x == e })
}

func (d *disk) between(l job.Lane, after, before job.Order, limit int) []job.Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	var found []job.Entry
	for _, e := range d.lanes[l] {
		if e.Order > after && e.Order < before && len(found) < limit {
			found = append(found, e)
		}
	}
	return found
}

func (d *disk) Lane(ctx context.Context, _ job.Line, l job.Lane, after job.Order, limit int) ([]job.Entry, error) {
	found := d.between(l, after, ^job.Order(0), limit)
	if d.read != nil {
		if err := d.read(ctx, l); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func (d *disk) Ahead(_ context.Context, _ job.Line, l job.Lane, after, before job.Order, limit int) (int, error) {
	return len(d.between(l, after, before, limit)), nil
}

// runner adapts a function to Runner.
type runner func(t *Turn) Verdict

func (r runner) Run(_ context.Context, t *Turn) Verdict { return r(t) }

func id(n int) job.ID {
	var id job.ID
	binary.BigEndian.PutUint64(id[8:], uint64(n))
	return id
}

func laneOf(target string, tenant int) job.Lane {
	var t job.Tenant
	binary.BigEndian.PutUint64(t[:], uint64(tenant))
	return job.Lane{Target: "http://" + target, Tenant: t}
}

func settings(rps float64, concurrent int) func(string) pace.Settings {
	return func(string) pace.Settings { return pace.Settings{RPS: rps, MaxConcurrent: concurrent} }
}

// fixture is a queue with a fake disk and a counter for job IDs.
type fixture struct {
	*Queue
	disk *disk
	ids  int
}

func newFixture(cfg Config) *fixture {
	d := newDisk()
	cfg.Line, cfg.Backlog = job.Calls, d
	return &fixture{Queue: New(cfg), disk: d}
}

// add stores and pushes new jobs for one tenant queue.
func (r *fixture) add(l job.Lane, n int) {
	for range n {
		r.ids++
		p := r.Reserve(l, id(r.ids))
		p.Push(r.disk.insert(l, id(r.ids)), nil)
	}
}

// start runs the queue and returns a function that stops it.
func (r *fixture) start(t testing.TB) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := r.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// finishRefills runs the store reads that a stopped queue keeps for its next Run. WaitIdle waits only for jobs, so the
// queue may stop before the read that finds a tenant queue empty.
func (r *fixture) finishRefills(ctx context.Context) {
	for _, target := range r.targets {
		if len(target.refills) > 0 && !target.reading {
			r.working.Add(1)
			target.readAll(&run{reads: ctx})
		}
	}
}

// empty checks that nothing is left.
func (r *fixture) empty(t testing.TB) {
	t.Helper()
	r.finishRefills(t.Context())
	if s := r.Stats(); s != (Stats{}) {
		t.Errorf("left: %+v", s)
	}
	if n := r.cachedBytes.Load(); n != 0 {
		t.Errorf("%d bytes are still held", n)
	}
	if n := r.counts.active.Load(); n != 0 {
		t.Errorf("%d are still active", n)
	}
	r.each(func(target *target) {
		if !target.isIdle() || len(target.tenantQueues) != 0 || target.pace.Len() != 0 || target.pace.Budget().InFlight() != 0 {
			t.Errorf("target %s is not idle: %d tenant queues, %d in flight", target.name, len(target.tenantQueues), target.pace.Budget().InFlight())
		}
	})
}

// idle waits until there is nothing to do.
func (r *fixture) idle(t testing.TB) {
	t.Helper()
	if err := r.WaitIdle(t.Context()); err != nil {
		t.Error(err)
	}
}

// bubble runs a test in virtual time.
func bubble(t *testing.T, f func(t *testing.T)) { synctest.Test(t, f) }

// starts records when jobs started.
type starts struct {
	mu    sync.Mutex
	turns []started
}

type started struct {
	job.Entry
	at time.Time
}

func (s *starts) note(t *Turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.turns = append(s.turns, started{t.Entry, time.Now()})
}

func (s *starts) all() []started {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.turns)
}

// most is the largest number of starts in any window of this length.
func most(all []started, window time.Duration) int {
	var most, first int
	for i := range all {
		for all[i].at.Sub(all[first].at) >= window {
			first++
		}
		most = max(most, i-first+1)
	}
	return most
}

// peak tracks a concurrency count and its maximum.
type peak struct {
	mu        sync.Mutex
	now, most int
}

// add raises the count by n until the returned function is called.
func (p *peak) add(n int) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now += n
	p.most = max(p.most, p.now)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.now -= n
	}
}
