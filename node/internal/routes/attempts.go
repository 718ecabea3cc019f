package routes

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// entry is the state of a job that has a waiter, has an attempt in flight, or is being rejected. Service.mu guards it.
type entry struct {
	// waiter gets the response of the next attempt. Of several requests with one idempotency key, the waiter is the latest.
	waiter *waiter
	// served gets the response of the attempt in flight. It is nil if the job had no waiter when the attempt began.
	served   *waiter
	inFlight bool
	began    time.Time // of the attempt that serves a waiter
	// rejected is set while the job is being discarded. No attempt may begin.
	rejected bool
}

// entryOf returns the entry of a job, and adds one if there is none. The caller holds s.mu.
func (s *Service) entryOf(id job.ID) *entry {
	e := s.jobs[id]
	if e == nil {
		e = new(entry)
		s.jobs[id] = e
	}
	return e
}

// prune removes an entry that holds no state. The caller holds s.mu.
func (s *Service) prune(id job.ID, e *entry) {
	if *e == (entry{}) {
		delete(s.jobs, id)
	}
}

// Begin implements worker.Clients.
func (s *Service) Begin(j *job.Job) (_ *relay.Attempt, reason string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entryOf(j.ID)
	w := e.waiter
	switch {
	case e.rejected:
		return nil, job.ReasonNotExecuted
	case w == nil && j.Request.Attached:
		s.prune(j.ID, e)
		return nil, job.ReasonCancelled
	}
	e.inFlight, e.served = true, w
	if w == nil {
		return relay.New(nil, nil), ""
	}
	e.began = time.Now()
	w.history.inFlight++
	w.body = relay.NewBuffer(s.cfg.ReadAheadBytes, s.cfg.Budget)
	return relay.New(w.body, w.streamStarted), ""
}

// streamStarted gives the client a response whose body is still arriving.
func (w *waiter) streamStarted(state relay.State, head *relay.Head) {
	if state != relay.Streaming {
		return
	}
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.history.accepted(head.Status, w.service.jobs[w.id].began, time.Now())
	w.progress.response = &Response{
		Status: head.Status, Header: head.Header,
		Stream: &Stream{Length: head.Length, TrailerNames: head.Trailers, waiter: w, body: w.body, ended: make(chan struct{})},
	}
	w.notify()
}

// End implements worker.Clients.
func (s *Service) End(id job.ID, a worker.Answer) {
	now := time.Now()
	if w := s.end(id, a, rejectionOf(a, now), now); w != nil {
		s.cfg.Queue.Unthrottle(w.lane.Target, w.key.limit)
	}
}

// end passes an attempt's outcome to the job's waiters. It returns the waiter that the attempt served if its target is stalled.
func (s *Service) end(id job.ID, a worker.Answer, r *rejection, now time.Time) (stalled *waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.jobs[id]
	served, began := e.served, e.began
	e.inFlight, e.served, e.began = false, nil, time.Time{}
	s.prune(id, e)
	if served != nil {
		if served.record(a, r, began, now); served.history.stalled {
			stalled = served
		}
	}
	if served != nil && served.progress.response != nil {
		served.progress.response.Stream.end(a)
	} else if served != nil {
		served.attemptEnded(a, r)
	}
	if e.waiter != nil && e.waiter != served { // the waiter joined during the attempt
		e.waiter.attemptEnded(a, r)
	}
	return stalled
}

// record adds an attempt that served w to the history. r is the attempt's rejection, or nil. The caller holds Service.mu.
func (w *waiter) record(a worker.Answer, r *rejection, began, now time.Time) {
	h := w.history
	h.inFlight--
	switch {
	case !a.RetryAt.IsZero():
		if before := w.progress.rejection; before != nil && h.acceptedAt.After(before.at) {
			w.progress.overtaken++
		}
		h.rejected(r, began, a.RetryAt, now)
	case !a.Tried || a.Class != "":
	default:
		if w.progress.response == nil { // a stream was recorded when it started
			h.accepted(a.Status, began, now)
		}
		if a.Status < http.StatusBadRequest {
			h.untilEnd.add(now.Sub(began))
		}
	}
}

// attemptEnded passes the outcome of an attempt to the client's goroutine. The caller holds Service.mu.
func (w *waiter) attemptEnded(a worker.Answer, r *rejection) {
	defer w.notify()
	p := &w.progress
	w.body, p.retryAt, p.failure, p.rejection = nil, a.RetryAt, nil, r
	if !a.Tried || a.Class != "" {
		p.failure = failureOf(a)
	}
	switch {
	case !a.RetryAt.IsZero(): // a retry joins the end of its tenant queue
		w.history.waiters.MoveToBack(w.position)
		w.ahead = w.history.waiters.Len()
	case p.failure != nil:
		p.failed = true
	case a.Truncated:
		p.failure, p.failed = errTooLarge(), true
	default:
		p.response = &Response{Status: a.Status, Header: a.Header, Body: a.Body, Trailer: a.Trailer}
	}
}
