package routes

import (
	"cmp"
	"container/list"
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/internal/web/traffic"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pollInterval is how often a waiter checks whether its wait has become too long, and whether its job has ended without an attempt.
const pollInterval = 500 * time.Millisecond

// waiter is a client that waits for a job's response. The client's goroutine owns the fields that waitlist.mu does not guard.
type waiter struct {
	service     *Service
	route       *routing.Route
	client      Client
	arrived     time.Time
	hold        time.Duration // hold_while_down, once the call has found its target down
	id          job.ID
	fingerprint routing.Fingerprint // set if the call is resumable
	lane        job.Lane
	user        string // "" if no limits of a user can apply
	limitKey    job.Tenant
	call        *job.Call
	prompt      *promptcache.Call // the queue owns what it points to; may be nil
	list        *waitlist
	stats       stats.Call
	traffic     traffic.Request
	counts      bool                 // the wait is over, and traffic is to be recorded
	relay       *relay.Waiter        // nil for a web request
	keptAlive   time.Time            // when the client last got an interim response; zero if it has not
	live        *events.Subscription // nil before the first poll, so that a job that starts at once publishes no events
	async       bool                 // the client gets a receipt, and does not wait
	attached    bool                 // job.Request.Attached
	replayed    bool                 // the response was read from the store
	gaveUp      bool                 // the node has rejected the call, and keeps no job
	endStream   func()               // set if the response counts as a standing stream
	spilled     *tempfile.Body       // nil if the request's body is in memory

	// waitlist.mu guards the following fields. Only the methods of relay.Observer write began, streamed and progress after
	// register. They run one at a time, and so read those fields without the lock.
	began     time.Time     // of the attempt in flight; zero if there is none, or if it began before w joined
	sentAt    time.Time     // when the latest attempt began, unless the node will retry it
	expiry    *time.Timer   // set while w is an orphan
	atBackend time.Duration // of the attempts that have ended
	member    string        // of the latest of them
	streamed  bool
	unclaimed bool // w counts in waitlist.unclaimed
	progress  progress
	history   *history
	position  *list.Element // in history.waiters
	ahead     int           // at least the number of calls that wait before this one
}

// progress is what the attempts of a job have produced so far.
type progress struct {
	ended     bool       // no further attempt follows
	failure   error      // why the latest attempt left no response
	rejection *rejection // the response to the latest attempt, if the node will retry it
	overtaken int        // rejections before which the target had accepted another call
	retryAt   time.Time  // when the next attempt is due
}

// newWaiter returns the waiter of a request that is about to be submitted, and notes in the request how long its client waits.
// The waiter of an asynchronous request joins no waitlist.
func (s *Service) newWaiter(route *routing.Route, client Client, q *job.Request) *waiter {
	w := &waiter{service: s, route: route, client: client, async: !q.Relayed, attached: q.Attached, arrived: time.Now()}
	if mayHaveYielded(q.Call) { // a client could claim a wait too, and must not advance a model call with it
		w.arrived = w.arrived.Add(-client.waited)
	}
	if w.async {
		return w
	}
	if !q.Web {
		w.relay = s.cfg.Clients.NewWaiter(w)
		w.relay.Pauses = w
		w.relay.WebSocket, w.relay.MayStand, w.relay.Resumable = client.WebSocket, client.Transfer.MayStand, w.resumable()
	}
	if w.resumable() {
		w.fingerprint = routing.FingerprintOf(q)
	}
	w.call, w.user, w.limitKey = q.Call, userlimit.KeyOf(q).User, q.LimitKey(q.Call.Resource)
	account := w.limitKey
	switch { // GET /routes has no row for each visitor, cookie or path
	case q.Call.UserQuota:
		account = job.Tenant{}
	case q.Call.AtPort:
		account = q.AccountKey(q.Call.Resource)
	}
	w.stats = s.recorders.of(route.Name).NewCall(q, account)
	w.traffic = describeTraffic(route, q)
	w.list = s.waitlists.of(cmp.Or(route.URL, route.Pool))
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.history = w.list.historyOf(w.limitKey, w.arrived)
	if !q.Call.Crossed { // such a call is declined, and not sent early, if its quota returns too late
		q.Call.StartBy = w.startBy().UnixMilli()
	}
	return w
}

// register makes w a receiver of the job's response.
func (w *waiter) register(j *job.Job) {
	w.joinWaitlist(j)
	w.relay.Join(j.ID)
}

// joinWaitlist adds w to the calls that wait for the start of a response.
func (w *waiter) joinWaitlist(j *job.Job) {
	w.id, w.lane = j.ID, j.Lane()
	w.list.mu.Lock()
	w.ahead = w.history.waiters.Len()
	w.position = w.history.waiters.PushBack(w)
	if p := w.client.prompt; p != nil {
		w.prompt = w.holdable(*p)
	}
	w.list.mu.Unlock()
	w.service.cfg.Prompts.Add(j.ID, w.prompt)
}

// holdable returns a copy of the call's prompt with the limits of its hold. The caller holds waitlist.mu.
func (w *waiter) holdable(p promptcache.Call) *promptcache.Call {
	p.ClientWaits, p.Arrived = true, w.arrived
	if !w.call.Crossed { // its own region may have held it
		p.AllowHolds(w.route.MaxWait, w.client.Timeout, w.startBy())
	}
	return &p
}

func (w *waiter) registered() bool { return !w.id.IsZero() }

// unregister removes w from the calls that wait for the start of a response.
func (w *waiter) unregister() {
	w.service.cfg.Prompts.Remove(w.id, w.prompt)
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	w.history.waiters.Remove(w.position)
}

// hangUp ends the wait of a client that has gone, and cancels an attached job.
func (w *waiter) hangUp(ctx context.Context) {
	w.relay.Leave()
	w.unregister()
	if w.attached {
		w.service.cancel(ctx, w.id, job.ReasonCancelled)
	}
}

// hangUpGrace is how long an attempt may outlive its client. Some SDKs close the connection after the last event of a stream, just
// before the target ends the body, and that job should complete.
const hangUpGrace = 250 * time.Millisecond

// close releases a response. If the client has not got all of it, an attached job becomes an orphan or is cancelled.
func (w *waiter) close(ctx context.Context, resp *relay.Response, delivered bool) {
	if !delivered {
		// No SDK retries an event stream that has begun, and some close it before its end.
		mayRetry := !strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream")
		kept := w.orphan(ctx, mayRetry)
		if kept {
			return
		}
	}
	w.relay.Leave()
	if !w.attached || !w.relay.State().InFlight {
		return
	}
	for grace := time.After(hangUpGrace); w.relay.State().InFlight; {
		select {
		case <-w.relay.Changed():
		case <-grace:
			w.abandon()
			w.service.cancel(ctx, w.id, job.ReasonCancelled)
			return
		}
	}
}

// wait blocks until the job has a response, has failed or is rejected. backlog is what the job found in its tenant queue.
func (w *waiter) wait(ctx context.Context, backlog int) (*relay.Response, error) {
	w.service.metrics.waiting.Inc()
	defer w.service.metrics.waiting.Dec()
	resp, err := w.poll(ctx, w.jobsAhead(backlog))
	if w.live != nil {
		w.live.Close()
	}
	if ctx.Err() != nil {
		w.noteOverrun(time.Now())
		w.abandon()
		kept := w.orphan(ctx, true)
		if !kept {
			w.hangUp(ctx)
		}
		return nil, ctx.Err()
	}
	w.unregister()
	if err != nil {
		w.relay.Leave()
	}
	return resp, err
}

// poll is the loop of wait. ahead is the number of unfinished jobs that the job found in its tenant queue.
func (w *waiter) poll(ctx context.Context, ahead int) (*relay.Response, error) {
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	estimate := func(time.Duration) time.Duration { return w.service.cfg.Queue.ExpectedWait(w.lane, w.id, ahead) }
	draining := w.service.draining
	for {
		resp, next, err := w.check(ctx, estimate, draining == nil)
		if resp != nil || err != nil {
			return resp, err
		}
		estimate = w.leastWait
		timer.Reset(next)
		select {
		case <-w.relay.Changed():
			if resp := w.relay.State().Response; resp != nil { // the usual case needs no check
				return resp, nil
			}
		case <-draining:
			draining = nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case now := <-timer.C:
			if resp, err := w.checkEnded(ctx); resp != nil || err != nil {
				return resp, err
			}
			w.keepAlive(now)
		}
	}
}

// keepAlive sends an interim response if the client needs one.
func (w *waiter) keepAlive(now time.Time) {
	if w.client.KeepAlive != nil && now.Sub(cmp.Or(w.keptAlive, w.arrived)) >= keepAliveInterval {
		w.client.KeepAlive()
		w.keptAlive = now
	}
}
