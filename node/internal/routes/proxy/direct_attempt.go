package proxy

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxHints limits the 103 responses that wait for the client.
const maxHints = 8

// Try submits a job and waits until the target responds or the job falls back to the queue. It reports 103 responses to the
// Got1xxResponse hook of an httptrace.ClientTrace in ctx.
//
// An error is a *NotDirectError, an error of intake.Intake.Submit (Result then carries the load), or the error of ctx if the
// client disconnects. After a disconnect the attempt continues, and its result is stored and delivered.
func (p *Proxy) Try(ctx context.Context, s intake.Submission) (Result, error) {
	c := newDirectCall(p)
	s.Proxied = true
	if skipReason(s.Request) == Degraded {
		s.Direct = c
	}
	if s.Direct != nil && s.Reroutable {
		target := job.TargetOf(s.Request.URL)
		s.Reroute = func() bool { return p.Rerouting(target) }
	}
	var lane job.Lane
	s.Stored = func(j *job.Job) { c.live, lane = p.Hub.Subscribe(j.ID), j.Lane() }
	got, err := p.submit(ctx, s)
	switch {
	case errors.Is(err, intake.ErrNotDirect):
		c.close()
		return Result{}, &NotDirectError{Reason: skipReason(s.Request), Reroute: s.Reroute != nil}
	case err != nil, got.Duplicate:
		c.close()
		return Result{Receipt: got}, err
	case !got.Direct:
		if got.Load == (intake.Load{}) { // the job was admitted for a direct attempt, so the receipt has no load
			got.Load = p.Load(lane)
		}
		why := skipReason(s.Request)
		p.metrics.fallback(why)
		return Result{Receipt: got, Reason: why, Live: c.live}, nil
	}
	state, err := c.wait(ctx)
	if err != nil {
		return Result{}, err
	}
	return c.result(got, state)
}

// submit lets a direct attempt wait for the limits of its host. The wait is outside the intake, where it would keep the
// job's idempotency key undecided.
func (p *Proxy) submit(ctx context.Context, s intake.Submission) (intake.Receipt, error) {
	s.AwaitsHost = !s.Redirected // its origin does not wait that long, and has a queue of its own
	got, err := p.Intake.Submit(ctx, s)
	if !errors.Is(err, queue.ErrHostBusy) {
		return got, err
	}
	waiting, cancel := context.WithTimeout(ctx, p.HostWait)
	defer cancel()
	s.AwaitsHost = false
	s.HostTicket = p.AwaitHost(waiting, job.TargetOf(s.Request.URL))
	defer func() { s.HostTicket.Cancel(time.Now()) }()    // does nothing if the attempt has taken it
	return p.Intake.Submit(context.WithoutCancel(ctx), s) // as in a direct attempt, a disconnect does not lose the job
}

// skipReason returns why a request got no direct attempt. Its deadline may have passed only after the job was stored.
func skipReason(r *job.Request) Reason {
	if at := r.ExecuteBefore; at != 0 && time.Now().UnixMilli() >= at {
		return DeadlineExceeded
	}
	if r.PoolID != "" {
		return PoolRouted
	}
	return Degraded
}

// directCall is one request that may get a direct attempt.
type directCall struct {
	relay.NopObserver
	proxy  *Proxy
	waiter *relay.Waiter
	live   *events.Subscription // set when the job is stored
	held   int64                // the memory reserved for a whole response

	// The attempt sets the following fields. The client may read job once the waiter's state has changed, and answer once the
	// attempt has ended.
	job    *job.Job
	answer worker.Answer
	kept   bool // the job can no longer vanish or move to another region
}

func newDirectCall(p *Proxy) *directCall {
	c := &directCall{proxy: p}
	c.waiter = p.Clients.NewWaiter(c)
	c.waiter.Hints = make(chan http.Header, maxHints)
	return c
}

// Run implements queue.Runner. It makes the direct attempt.
func (c *directCall) Run(_ context.Context, t *queue.Turn) (v queue.Verdict) {
	lease := c.proxy.Room.Lease(c.proxy.Attempts)
	// The lease ends with the attempt, so that no other response waits for a client to read.
	defer lease.End()
	c.job = t.Held.Job
	c.waiter.Join(c.job.ID)
	defer func() { c.proxy.Clients.End(c.job.ID, c.answer) }()
	c.live.Wait() // the webhook is held back for as long as the client reads
	c.answer, v = c.proxy.Worker.Direct(lease, t)
	c.proxy.metrics.attempt(c.answer)
	switch {
	case c.kept:
	case c.discarded(c.answer):
		c.proxy.Intake.Void(lease, c.job)
	case c.job.Reroutable:
		c.proxy.Keep(c.job)
	}
	return v
}

// discarded reports whether an attempt that has not committed has left no job on this node.
func (c *directCall) discarded(a worker.Answer) bool {
	return a.Rerouted || c.job.DirectOnly && !a.Completed
}

// Committed keeps the job here, because the client is about to rely on it.
func (c *directCall) Committed(sink.State, *sink.Head) {
	c.kept = true
	if c.proxy.Keep != nil {
		c.proxy.Keep(c.job)
	}
}

// wait blocks until the attempt has ended or has committed. It returns the error of ctx if the client disconnects first.
func (c *directCall) wait(ctx context.Context) (relay.State, error) {
	for {
		select {
		case h := <-c.waiter.Hints:
			reportHint(ctx, h)
		case <-c.waiter.Changed(): // only a commit and the end notify
			for len(c.waiter.Hints) > 0 {
				reportHint(ctx, <-c.waiter.Hints)
			}
			return c.waiter.State(), nil
		case <-ctx.Done():
			c.close()
			return relay.State{}, ctx.Err()
		}
	}
}

func reportHint(ctx context.Context, h http.Header) {
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.Got1xxResponse != nil {
		_ = trace.Got1xxResponse(http.StatusEarlyHints, textproto.MIMEHeader(endToEnd(h))) // the attempt continues in any case
	}
}

// close releases what the client holds. The attempt continues.
func (c *directCall) close() {
	c.waiter.Leave()
	c.proxy.Clients.Budget.Release(c.held)
	c.held = 0
	if c.live != nil {
		c.live.Close()
	}
}

// result returns what the client gets: the response, or else the job's events or an error.
func (c *directCall) result(got intake.Receipt, s relay.State) (Result, error) {
	out := Result{Receipt: got, Relay: c.relayOf(s)}
	if out.Relay != nil {
		return out, nil
	}
	defer c.close()
	var a worker.Answer
	if !s.Overdue {
		a = c.answer
	}
	if !a.Completed {
		out.Reason, out.UpstreamStatus = c.fallbackReason(a, s.Overdue)
	}
	if !s.Overdue && c.discarded(a) {
		return Result{}, &NotDirectError{
			Reason: out.Reason, UpstreamStatus: out.UpstreamStatus, Reroute: a.Rerouted,
			MaybeExecuted: !c.job.Request.Idempotent() && (a.MaybeExecuted || a.Tried && !a.Recorded),
		}
	}
	// A new subscription, because a stream of events must confirm the result within the usual time.
	out.Live = c.live.Successor()
	if out.Reason != "" {
		c.proxy.metrics.fallback(out.Reason)
		out.Load = c.proxy.Load(c.job.Lane())
	}
	return out, nil
}

// relayOf returns the relay of a stream, or of a whole response that has completed the job and fits in memory. Otherwise it
// returns nil.
func (c *directCall) relayOf(s relay.State) *Relay {
	r := s.Response
	if r == nil || r.Stream == nil && (s.Overdue || !c.answer.Completed) {
		return nil
	}
	held, ok := c.proxy.Clients.Budget.Reserve(int64(len(r.Body)))
	if !ok {
		return nil
	}
	c.held = held
	return &Relay{Status: r.Status, Header: endToEnd(r.Header), Body: r.Body, Trailer: endToEnd(r.Trailer), Stream: (*Stream)(r.Stream), call: c}
}

// fallbackReason returns why the direct attempt did not complete the job, and the target's status if that is the reason.
func (c *directCall) fallbackReason(a worker.Answer, overdue bool) (Reason, int) {
	switch {
	case overdue:
		return Unreachable, 0
	case !a.Tried && c.job.Expired(time.Now()):
		return DeadlineExceeded, 0
	case !a.Recorded: // the node could not start the attempt or record its outcome
		return Degraded, 0
	case a.Class != "":
		return Unreachable, 0
	default:
		return Overloaded, a.Status
	}
}
