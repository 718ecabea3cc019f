package routes

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/webrecords"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// WebConfig holds what only web requests need.
type WebConfig struct {
	Intake  *intake.Intake
	Records *webrecords.Store
	Worker  *worker.Worker
	Answers *answers.Table
	// Run makes one attempt on the caller's goroutine.
	Run func(*queue.Turn, worker.WebClient) (worker.Answer, queue.Verdict)
}

// Answers returns the responses that pages can resume.
func (s *Service) Answers() *answers.Table { return s.cfg.Web.Answers }

// webRequest is a plain call to a route's own port or to a route with api: http. The goroutine of its client's connection owns it.
type webRequest struct {
	*waiter
	ctx       context.Context // the client's
	request   *job.Request
	respond   func(Result) (delivered bool)
	guest     *queue.Guest
	found     int // the unfinished requests that it has found in its tenant queue
	cancelled <-chan struct{}
	countedIn *atomic.Int64 // for WatchWeb; nil after uncount

	permit    *queue.Turn       // of the latest attempt
	attempt   *relay.WebAttempt // nil between attempts
	unwatch   func()            // ends the attempt's watch for a hang-up
	streaming sync.WaitGroup    // the goroutine that writes a stream
	delivered bool              // the result of respond
}

// ServeWeb serves a web request. It either passes the backend's response to respond, or returns an error as Do does. respond may run on
// another goroutine, but returns before ServeWeb does.
func (s *Service) ServeWeb(
	ctx context.Context, route *routing.Route, client Client, q *job.Request, respond func(Result) (delivered bool),
) (Result, error) {
	if err := s.prepare(ctx, route, &client, q); err != nil {
		return Result{}, err
	}
	q.Call.Streamed = client.Transfer.Upload != nil
	r := &webRequest{waiter: s.newWaiter(route, client, q), ctx: ctx, request: q, respond: respond}
	r.countedIn = s.newWeb.Load()
	r.countedIn.Add(1)
	defer r.uncount()
	defer func() { r.recordTraffic(ctx, r.guest) }()
	s.metrics.waiting.Inc()
	if err := r.withholding(q, r.enterQueue); err != nil {
		return r.deliver(nil, err)
	}
	resp, err := r.run()
	if r.streamed {
		r.streaming.Wait()
		return Result{}, nil
	}
	return r.deliver(resp, err)
}

// enterQueue admits and records the request, and queues it for a permit.
func (r *webRequest) enterQueue() error {
	if r.service.webStopped.Err() != nil {
		return fault.New(fault.Draining, "the node is draining")
	}
	cfg := &r.service.cfg
	place, load, err := cfg.Web.Intake.AcceptWeb(r.ctx, r.request, func(j *job.Job) {
		r.cancelled = cfg.Web.Records.Add(j)
		r.joinWaitlist(j)
	})
	if err != nil {
		return err
	}
	r.guest, r.found = place.Enter(cfg.Web.Records.Enqueue(r.id, r.lane)), load.QueueBacklog-1
	if cfg.Cluster != nil && !r.usesOwnersSlot() {
		cfg.Cluster.ClaimRoute(r.route.Name)
	}
	return nil
}

// run makes attempts until one ends the request, or the request stops waiting. Its result means nothing after a stream has begun.
func (r *webRequest) run() (*relay.Response, error) {
	defer r.unregister()
	var retry <-chan time.Time
	for {
		permit, resp, err := r.awaitPermit(retry)
		if permit == nil {
			r.leaveQueue(err)
			return resp, err
		}
		r.permit = permit
		answer, verdict := r.service.cfg.Web.Run(permit, r)
		r.guest.Done(permit, verdict)
		resp, err = r.endAttempt(&answer)
		switch verdict {
		case queue.Ended:
			return resp, err
		case queue.Waits:
			retry = time.After(time.Until(answer.RetryAt))
		}
		if r.client.Answer != nil {
			r.client.Answer.SetRunning(nil)
		}
	}
}

// awaitPermit returns the permit for the next attempt, or else what the client gets. The request returns to the queue when retry fires.
func (r *webRequest) awaitPermit(retry <-chan time.Time) (*queue.Turn, *relay.Response, error) {
	select {
	case permit := <-r.guest.Permits(): // the usual case needs no timer and no estimate
		return permit, nil, nil
	default:
	}
	s, estimate := r.service, r.leastWait
	if retry == nil {
		estimate = func(time.Duration) time.Duration { return s.cfg.Queue.ExpectedWait(r.lane, r.id, r.found) }
	}
	timer := time.NewTimer(pollInterval)
	defer timer.Stop()
	for ; r.ctx.Err() == nil; estimate = r.leastWait {
		resp, next, err := r.check(r.ctx, estimate, s.webStopped.Err() != nil)
		if resp != nil || err != nil {
			return nil, resp, err
		}
		timer.Reset(next)
		select {
		case permit := <-r.guest.Permits():
			return permit, nil, nil
		case <-retry:
			r.guest.Requeue(s.cfg.Web.Records.Enqueue(r.id, r.lane))
		case now := <-timer.C:
			r.keepAlive(now)
		case <-r.cancelled:
			return nil, nil, errCancelled()
		case <-s.webStopped.Done():
		case <-r.ctx.Done():
		}
	}
	r.abandon()
	return nil, nil, r.ctx.Err()
}

// leaveQueue ends a request that has stopped waiting, for the reason err.
func (r *webRequest) leaveQueue(err error) {
	r.guest.Leave()
	reason := job.ReasonCancelled
	if r.gaveUp {
		reason = discardReason(err)
	}
	web := &r.service.cfg.Web
	if s, found := web.Records.Lookup(r.id); found {
		_ = web.Worker.Cancel(context.WithoutCancel(r.ctx), s, reason) // a record in memory cannot fail
	}
}

// deliver ends the client's wait with a response or an error.
func (r *webRequest) deliver(resp *relay.Response, err error) (Result, error) {
	r.service.metrics.waiting.Dec()
	if resp != nil {
		defer resp.Close()
	}
	r.client.Transfer.Interim.Stop()
	res := Result{ID: r.id, Response: resp, waiter: r.waiter}
	if r.ctx.Err() != nil {
		res.Response, err = nil, r.ctx.Err()
	}
	res, err = r.service.conclude(r.ctx, r.request, res, err)
	if err != nil {
		return res, err
	}
	defer res.uncountSocket()
	if resp.Socket != nil || resp.Standing != nil {
		r.uncount()
	}
	r.request.Body = nil // the memory budget no longer counts it while a slow client reads
	r.delivered = r.respond(res)
	return res, nil
}
