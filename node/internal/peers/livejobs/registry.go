// Package livejobs shows a job in its WebSocket session while the job waits and runs.
//
// A job is live if it has stream_response and a session as its webhook. The job's node adds its ID to the state of the
// session's transcript, through a Registry. A socket with live=true finds the ID there, and its node reads the job
// through a Reader, as a client of the API would. No text is recorded.
//
// The final event removes the ID. If there is none, as after a deletion, the next socket to read the job removes it.
package livejobs

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

const (
	// parallelChanges is the most registrations in flight.
	parallelChanges = 256
	// A failed registration is retried after a quarter of the time since the first failure, within these bounds.
	minRetry, maxRetry = 250 * time.Millisecond, 30 * time.Second
)

// Jobs reads the jobs of this node.
type Jobs interface {
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
}

// ApplyFunc is websocket.Server.ApplyAt.
type ApplyFunc func(context.Context, sitesession.Address, websocket.Change) (websocket.Applied, error)

// Registry adds this node's live jobs to their transcripts, in the background. It stores nothing, because a
// registration can be repeated: the node adds a job when it accepts, recovers, receives or starts it. Each session
// with jobs to add has a goroutine, so an absent node delays only its own sessions.
type Registry struct {
	jobs    Jobs
	apply   ApplyFunc
	slots   chan struct{} // a semaphore for parallelChanges
	arrived chan struct{} // holds a token while unserved is not empty

	mu       sync.Mutex // guards the fields below, and the sessions' jobs
	sessions map[sitesession.Address]*session
	unserved []*session // those without a goroutine
}

// session has jobs that are yet to be added.
type session struct {
	address sitesession.Address
	jobs    []job.ID      // oldest first
	added   chan struct{} // holds a token after Add
}

// NewRegistry returns a Registry. It starts nothing.
func NewRegistry(jobs Jobs, apply ApplyFunc) *Registry {
	return &Registry{
		jobs: jobs, apply: apply, slots: make(chan struct{}, parallelChanges), arrived: make(chan struct{}, 1),
		sessions: make(map[sitesession.Address]*session),
	}
}

// Add registers a stored job, if it is live. It does not block. r may be nil.
func (r *Registry) Add(j *job.Job) {
	if r == nil || !j.Request.StreamResponse || !j.Request.ToSession() {
		return
	}
	address := j.Request.Session()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sessions[address]
	if s == nil {
		s = &session{address: address, added: make(chan struct{}, 1)}
		r.sessions[address] = s
		r.unserved = append(r.unserved, s)
		chans.Notify(r.arrived)
	}
	if !slices.Contains(s.jobs, j.ID) {
		s.jobs = append(s.jobs, j.ID)
	}
	if len(s.jobs) > transcript.MaxLive { // the transcript would drop the oldest too
		s.jobs = slices.Delete(s.jobs, 0, 1)
	}
	chans.Notify(s.added)
}

// Run registers jobs until ctx ends.
func (r *Registry) Run(ctx context.Context) {
	var serving sync.WaitGroup
	defer serving.Wait()
	for chans.Await(ctx, r.arrived) {
		r.mu.Lock()
		for _, s := range r.unserved {
			serving.Go(func() { r.serve(ctx, s) })
		}
		r.unserved = nil
		r.mu.Unlock()
	}
}

// serve registers a session's jobs until none is left.
func (r *Registry) serve(ctx context.Context, s *session) {
	lastSuccess := time.Now()
	for id, ok := r.next(s, job.ID{}); ok && ctx.Err() == nil; {
		chans.Poll(s.added)
		if r.register(ctx, s.address, id) == nil {
			lastSuccess = time.Now()
			id, ok = r.next(s, id)
			continue
		}
		select {
		case <-time.After(min(max(time.Since(lastSuccess)/4, minRetry), maxRetry)):
		case <-s.added:
		case <-ctx.Done():
		}
	}
}

// next removes the job that is done, and returns the oldest one left. It forgets a session that has none.
func (r *Registry) next(s *session, done job.ID) (job.ID, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.jobs = slices.DeleteFunc(s.jobs, func(id job.ID) bool { return id == done })
	if len(s.jobs) == 0 {
		delete(r.sessions, s.address)
		return job.ID{}, false
	}
	return s.jobs[0], true
}

// register adds a job to its transcript, unless it has ended or left this node. Each error is temporary.
func (r *Registry) register(ctx context.Context, to sitesession.Address, id job.ID) error {
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s, err := r.jobs.Get(ctx, id)
	switch {
	case store.MovedOn(err):
		return nil
	case err != nil, s.State.Phase().Ended():
		return err
	}
	_, err = r.apply(ctx, to, websocket.Change{Live: id.String()})
	if errors.Is(err, websocket.ErrHostRequired) { // the job's delivery reports it
		return nil
	}
	return err
}
