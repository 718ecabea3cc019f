package routes

import (
	"container/list"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pollInterval is how often a waiter checks whether its wait has become too long, and whether its job has ended without an attempt.
const pollInterval = 500 * time.Millisecond

// waiter is a client that waits for a job's response. The client's goroutine owns the fields that Service.mu does not guard.
type waiter struct {
	service  *Service
	route    *Route
	client   Client
	attached bool // job.Request.Attached
	arrived  time.Time
	id       job.ID
	lane     job.Lane
	key      historyKey
	wake     chan struct{}        // has a token if progress has changed
	live     *events.Subscription // nil before the first poll, so that a job that starts at once publishes no events

	// Service.mu guards the following fields.
	body     *relay.Buffer // the response body of the attempt in flight
	progress progress
	history  *history
	position *list.Element // in history.waiters
	ahead    int           // at least the number of calls that wait before this one
}

// progress is what the attempts of a job have produced so far.
type progress struct {
	response  *Response
	failure   error      // why the latest attempt got no response
	failed    bool       // the failure is final
	rejection *rejection // the response to the latest attempt, if the node will retry it
	overtaken int        // rejections before which the target had accepted another call
	retryAt   time.Time  // when the next attempt is due
}

// prepare finds the history of a request that is about to be submitted, and notes in the request how long its client waits.
func (w *waiter) prepare(q *job.Request) {
	w.key = historyKey{w.route.URL, q.LimitKey(q.Call.Resource)}
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.history = w.service.historyOf(w.key, w.arrived)
	q.Call.StartBy = w.startBy().UnixMilli()
}

// register makes w the receiver of the job's next attempt.
func (w *waiter) register(j *job.Job) {
	w.id, w.lane, w.wake = j.ID, j.Lane(), make(chan struct{}, 1)
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.service.entryOf(j.ID).waiter = w
	w.ahead, w.position = w.history.waiters.Len(), w.history.waiters.PushBack(w)
}

// unregister undoes register. It returns the buffer of the attempt in flight, if that attempt serves w.
func (w *waiter) unregister() *relay.Buffer {
	if w.live != nil {
		w.live.Close()
	}
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.history.waiters.Remove(w.position)
	if e := w.service.jobs[w.id]; e != nil && e.waiter == w {
		e.waiter = nil
		w.service.prune(w.id, e)
	}
	return w.body
}

func (w *waiter) notify() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// hangUp ends the wait of a client that has gone, and cancels an attached job.
func (w *waiter) hangUp(ctx context.Context) {
	if body := w.unregister(); body != nil {
		body.Close()
	}
	if w.attached {
		w.service.cancel(ctx, w.id, job.ReasonCancelled)
	}
}

// wait blocks until the job that got describes has a response, has failed or is rejected.
func (w *waiter) wait(ctx context.Context, got intake.Receipt) (*Response, error) {
	if got.Duplicate {
		if resp, err := w.join(ctx, got.ID); resp != nil || err != nil {
			return resp, err
		}
	}
	w.service.metrics.waiting.Inc()
	defer w.service.metrics.waiting.Dec()
	resp, err := w.poll(ctx, max(got.Load.QueueBacklog-1, 0))
	if ctx.Err() != nil {
		w.hangUp(ctx)
		return nil, ctx.Err()
	}
	w.unregister()
	return resp, err
}

// poll is the loop of wait. ahead is the number of unfinished jobs that the job found in its tenant queue.
//
// The first estimate of the wait is the likely one. Later estimates are lower bounds, because a brief drop of the target's rate
// must not evict requests that would still be served in time.
func (w *waiter) poll(ctx context.Context, ahead int) (*Response, error) {
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	estimate := func(time.Duration) time.Duration { return w.service.cfg.Queue.ExpectedWait(w.lane, w.id, ahead) }
	keptAlive := w.arrived
	for draining := w.service.draining; ; estimate = w.leastWait {
		resp, next, err := w.check(ctx, estimate, draining == nil)
		if resp != nil || err != nil {
			return resp, err
		}
		timer.Reset(next)
		select {
		case <-w.wake:
		case <-draining:
			draining = nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case now := <-timer.C:
			if resp, err := w.checkEnded(ctx); resp != nil || err != nil {
				return resp, err
			}
			if w.client.KeepAlive != nil && now.Sub(keptAlive) >= keepAliveInterval {
				w.client.KeepAlive()
				keptAlive = now
			}
		}
	}
}

// leastWait returns the least time until the job starts. It counts the calls ahead only if that time might exceed left.
func (w *waiter) leastWait(left time.Duration) time.Duration {
	s := w.service
	s.mu.Lock()
	ahead := w.ahead
	s.mu.Unlock()
	if wait := s.cfg.Queue.LeastWait(w.lane, w.id, ahead); wait < left {
		return wait
	}
	s.mu.Lock()
	ahead = w.history.ahead(w)
	w.ahead = ahead
	s.mu.Unlock()
	return s.cfg.Queue.LeastWait(w.lane, w.id, ahead)
}

// state returns the job's outlook, and reports whether an attempt is in flight.
func (w *waiter) state() (o outlook, inFlight bool) {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	e := w.service.jobs[w.id]
	return outlook{w.progress, w.history.stalled, w.startBy()}, e != nil && e.inFlight
}

// check returns the client's response or error, or else when to check again. estimate gets the time that the job has left to
// start, and returns its wait.
func (w *waiter) check(
	ctx context.Context, estimate func(left time.Duration) time.Duration, draining bool,
) (resp *Response, next time.Duration, err error) {
	o, inFlight := w.state()
	switch now := time.Now(); {
	case o.response != nil:
		return o.response, 0, nil
	case o.failed:
		return nil, 0, o.failure
	case inFlight:
		return nil, pollInterval, nil
	case draining:
		err = fault.New(fault.Draining, "the node is draining")
	default:
		left := w.allowedWait(&o, now)
		if resp, err = w.giveUp(&o, estimate(left), now); resp == nil && err == nil {
			return nil, min(pollInterval, left), nil
		}
	}
	if !w.reject(ctx) {
		return nil, pollInterval, nil
	}
	return resp, 0, err
}

// reject discards the job, unless a later request waits for the job. It returns false if an attempt has begun meanwhile.
func (w *waiter) reject(ctx context.Context) bool {
	s := w.service
	s.mu.Lock()
	e := s.entryOf(w.id)
	begun := e.inFlight || w.progress.response != nil || w.progress.failed
	discard := !begun && !e.rejected && (e.waiter == w || e.waiter == nil)
	e.rejected = e.rejected || discard
	s.prune(w.id, e)
	s.mu.Unlock()
	if discard {
		s.cancel(ctx, w.id, job.ReasonNotExecuted)
		s.mu.Lock()
		defer s.mu.Unlock()
		e.rejected = false
		s.prune(w.id, e)
	}
	return !begun
}
