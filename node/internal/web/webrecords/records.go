// Package webrecords keeps the records of web requests in memory, so that the worker and the API can treat them like jobs while no
// disk is involved. An unfinished record lasts as long as its connection. The finished ones share a fixed budget.
//
// A record has its path only up to the first ";". A request under /via/ that fails is written to the job store without
// its credentials, unless that takes over a second.
package webrecords

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// maxBytes limits the finished records. The oldest make room for new ones.
	maxBytes = 8 << 20
	// recordBytes is about what a record takes besides its text.
	recordBytes = 1 << 10
)

// Store has the records of web requests, and passes the operations on any other job to the store that it wraps. It is safe for
// concurrent use.
type Store struct {
	store.Store
	failed failedCalls

	mu       sync.RWMutex // guards the fields below and every record
	records  map[job.ID]*record
	finished []*record // oldest first
	bytes    int       // of finished
	order    job.Order // of the latest entry
}

type record struct {
	job       *job.Job
	state     job.State
	cancelled chan<- struct{} // nil once it is closed, or the request has finished
}

func (r *record) snapshot() job.Snapshot { return job.Snapshot{Job: r.job, State: r.state} }

func (r *record) expired(nowMS int64) bool {
	return r.state.Phase().Ended() && r.state.ExpiresAt <= nowMS
}

func (r *record) size() int {
	q := &r.job.Request
	n := recordBytes*max(len(r.state.Attempts), 1) + len(q.URL) + len(q.Method) + len(q.UserID)
	for _, h := range q.Headers {
		n += len(h.Name) + len(h.Value)
	}
	if result := r.state.Result; result != nil {
		n += cap(result.Body) + len(result.Headers) + len(result.ContentType)
	}
	return n
}

// New returns a Store in front of jobs. importer stores the failed requests that can be redriven, and may be nil.
func New(jobs store.Store, importer Importer) *Store {
	return &Store{Store: jobs, failed: failedCalls{importer: importer}, records: map[job.ID]*record{}}
}

// Add records a new web request, whose payload must be withheld. Cancel closes the returned channel.
func (s *Store) Add(j *job.Job) (cancelled <-chan struct{}) {
	c := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records[j.ID] = &record{job: j, cancelled: c}
	return c
}

// Enqueue gives an unfinished web request the last position of its queue.
func (s *Store) Enqueue(id job.ID, lane job.Lane) (job.Entry, *job.Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order++
	r := s.records[id]
	r.state.Order, r.state.DueAt = s.order, 0
	return job.Entry{Lane: lane, Order: s.order, ID: id}, new(r.snapshot())
}

// OpenRequests returns the number of web requests that wait or run.
func (s *Store) OpenRequests() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.records) - len(s.finished)
}

// Lookup returns a web request, and reports whether there is a record of it.
func (s *Store) Lookup(id job.ID) (job.Snapshot, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if r := s.records[id]; r != nil && !r.expired(time.Now().UnixMilli()) {
		return r.snapshot(), true
	}
	return job.Snapshot{}, false
}

// Cancel is Lookup, and keeps an unfinished request from making another attempt.
func (s *Store) Cancel(id job.ID) (job.Snapshot, bool) {
	s.update(id, func(r *record) {
		if r.cancelled != nil {
			close(r.cancelled)
			r.cancelled = nil
		}
	})
	return s.Lookup(id)
}

// update changes a record, and reports whether it exists.
func (s *Store) update(id job.ID, change func(*record)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.records[id]
	if r != nil {
		change(r)
	}
	return r != nil
}

// Get implements store.Jobs.
func (s *Store) Get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	if found, ok := s.Lookup(id); ok {
		return found, nil
	}
	return s.Store.Get(ctx, id)
}

// Begin implements store.Transitions.
func (s *Store) Begin(ctx context.Context, e job.Entry, next job.State, startedAt time.Time) error {
	if e.Lane.Tenant.InMemory() && s.update(e.ID, func(r *record) { r.state = next }) {
		return nil
	}
	return s.Store.Begin(ctx, e, next, startedAt)
}

// Join implements store.Transitions.
func (s *Store) Join(ctx context.Context, id job.ID) error {
	if s.update(id, func(r *record) { r.state.Tried-- }) {
		return nil
	}
	return s.Store.Join(ctx, id)
}

// Retry implements store.Transitions. The request's goroutine calls Enqueue when the retry is due.
func (s *Store) Retry(ctx context.Context, e job.Entry, next job.State) error {
	if s.update(e.ID, func(r *record) { r.state = next }) {
		return nil
	}
	return s.Store.Retry(ctx, e, next)
}

// Finish implements store.Transitions. A web request that has got its payload back moves to the wrapped store, if that can take it.
func (s *Store) Finish(ctx context.Context, f store.Finish) (job.Entry, error) {
	if !f.Job.Request.Web {
		return s.Store.Finish(ctx, f)
	}
	stored := f.ReplaceJob && s.failed.store(ctx, f)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.records[f.Job.ID]
	r.state, r.cancelled = f.Next, nil
	if stored || r.expired(f.Next.EndedAt) {
		delete(s.records, f.Job.ID)
		return job.Entry{}, nil
	}
	s.finished = append(s.finished, r)
	s.bytes += r.size()
	for s.bytes > maxBytes {
		s.dropOldest()
	}
	return job.Entry{}, nil
}

// DeleteRecord deletes the record of a finished web request, and reports whether there was one.
func (s *Store) DeleteRecord(id job.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.records[id]
	if r == nil || !r.state.Phase().Ended() {
		return false
	}
	s.finished = slices.DeleteFunc(s.finished, func(other *record) bool { return other == r })
	s.bytes -= r.size()
	delete(s.records, id)
	return true
}

func (s *Store) dropOldest() {
	oldest := s.finished[0]
	s.finished[0] = nil
	s.finished = s.finished[1:]
	s.bytes -= oldest.size()
	delete(s.records, oldest.job.ID)
}
