package routes

import (
	"container/list"
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pollInterval is how often a waiter checks whether its wait has become too long, and whether its job has ended without an attempt.
const pollInterval = 500 * time.Millisecond

// waiter is a client that waits for a job's response. The client's goroutine owns the fields that Service.mu does not guard.
type waiter struct {
	service     *Service
	route       *Route
	client      Client
	attached    bool // job.Request.Attached
	arrived     time.Time
	id          job.ID
	fingerprint fingerprint // set if the call is resumable
	lane        job.Lane
	key         historyKey
	relay       *relay.Waiter
	live        *events.Subscription // nil before the first poll, so that a job that starts at once publishes no events
	replayed    bool                 // the response was read from the store
	gaveUp      bool                 // the node has rejected the call, and keeps no job

	// Service.mu guards the following fields.
	began    time.Time // of the attempt in flight; zero if there is none, or if it began before w joined
	sentAt   time.Time // when the latest attempt began, unless the node will retry it
	tallies  [2]*tally // for all users, and for the call's user
	streamed bool
	expiry   *time.Timer // set while w is an orphan
	progress progress
	history  *history
	position *list.Element // in history.waiters
	ahead    int           // at least the number of calls that wait before this one
}

// progress is what the attempts of a job have produced so far.
type progress struct {
	ended     bool       // no further attempt follows
	failure   error      // why the latest attempt left no response
	rejection *rejection // the response to the latest attempt, if the node will retry it
	overtaken int        // rejections before which the target had accepted another call
	retryAt   time.Time  // when the next attempt is due
}

// prepare finds the history of a request that is about to be submitted, and notes in the request how long its client waits.
func (w *waiter) prepare(q *job.Request) {
	w.relay = w.service.cfg.Clients.NewWaiter(w)
	w.relay.WebSocket = w.client.WebSocket
	if w.relay.Resumable = w.attached && w.route.ResumeFor > 0 && !w.client.WebSocket; w.relay.Resumable {
		w.fingerprint = fingerprintOf(q)
	}
	w.key = historyKey{w.route.URL + w.route.Pool, q.LimitKey(q.Call.Resource)}
	user := job.TenantOfUser(q.UserID)
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.history = w.service.historyOf(w.key, w.arrived)
	for i, user := range [...]job.Tenant{{}, user} {
		w.tallies[i] = w.service.tallyOf(tallyKey{w.route.Name, w.key.limit, user}, q)
	}
	q.Call.StartBy = w.startBy().UnixMilli()
}

// register makes w a receiver of the job's response.
func (w *waiter) register(j *job.Job) {
	w.id, w.lane = j.ID, j.Lane()
	w.service.mu.Lock()
	w.ahead, w.position = w.history.waiters.Len(), w.history.waiters.PushBack(w)
	w.service.mu.Unlock()
	w.relay.Join(j.ID)
}

// unregister removes w from the calls that wait for the start of a response.
func (w *waiter) unregister() {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	w.history.waiters.Remove(w.position)
}

// hangUp ends the wait of a client that has gone, and cancels an attached job.
func (w *waiter) hangUp(ctx context.Context) {
	w.unregister()
	if w.relay.Leave(); w.attached {
		w.service.cancel(ctx, w.id, job.ReasonCancelled)
	}
}

// hangUpGrace is how long an attempt may outlive its client. Some SDKs close the connection after the last event of a stream, just
// before the target ends the body, and that job should complete.
const hangUpGrace = 250 * time.Millisecond

// close releases a response. If the client has not got all of it, an attached job becomes an orphan or is cancelled.
func (w *waiter) close(ctx context.Context, resp *relay.Response, delivered bool) {
	// No SDK retries an event stream that has begun, and some close it before its end.
	if !delivered && !w.gaveUp && w.orphan(ctx, !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream")) {
		return
	}
	if w.relay.Leave(); !w.attached || !w.relay.State().InFlight {
		return
	}
	for grace := time.After(hangUpGrace); w.relay.State().InFlight; {
		select {
		case <-w.relay.Changed():
		case <-grace:
			w.service.cancel(ctx, w.id, job.ReasonCancelled)
			return
		}
	}
}

// wait blocks until the job has a response, has failed or is rejected. backlog is what the job found in its tenant queue.
func (w *waiter) wait(ctx context.Context, backlog int) (*relay.Response, error) {
	w.service.metrics.waiting.Inc()
	defer w.service.metrics.waiting.Dec()
	resp, err := w.poll(ctx, max(backlog-1, 0))
	if w.live != nil {
		w.live.Close()
	}
	if ctx.Err() != nil {
		if w.noteOverrun(time.Now()); w.gaveUp || !w.orphan(ctx, true) {
			w.hangUp(ctx)
		}
		return nil, ctx.Err()
	}
	if w.unregister(); err != nil {
		w.relay.Leave()
	}
	return resp, err
}

// poll is the loop of wait. ahead is the number of unfinished jobs that the job found in its tenant queue.
//
// The first estimate of the wait is the likely one. Later estimates are lower bounds, because a brief drop of the target's rate
// must not evict requests that would still be served in time.
func (w *waiter) poll(ctx context.Context, ahead int) (*relay.Response, error) {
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
		case <-w.relay.Changed():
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

func (w *waiter) outlook() outlook {
	state := w.relay.State() // first, because an attempt updates the progress before the state
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	return outlook{state, w.progress, w.startBy()}
}

// check returns the client's response or error, or else when to check again. estimate gets the time that the job has left to
// start, and returns its wait.
func (w *waiter) check(
	ctx context.Context, estimate func(left time.Duration) time.Duration, draining bool,
) (resp *relay.Response, next time.Duration, err error) {
	o := w.outlook()
	switch now := time.Now(); {
	case o.Response != nil:
		return o.Response, 0, nil
	case o.InFlight || o.State != w.relay.State():
		return nil, pollInterval, nil
	case o.ended:
		return nil, 0, o.failure
	case draining:
		err = fault.New(fault.Draining, "the node is draining")
	default:
		left := w.allowedWait(&o, now)
		if resp, err = w.giveUp(&o, estimate(left), now); resp == nil && err == nil {
			return nil, min(pollInterval, left), nil
		}
	}
	if !w.relay.Reject(o.State, func() { w.service.cancel(ctx, w.id, job.ReasonNotExecuted) }) {
		return nil, pollInterval, nil
	}
	w.gaveUp = true
	return resp, 0, err
}
