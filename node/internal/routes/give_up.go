package routes

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
)

// The values of fault.Limit.Reason for a call that the node has not sent.
const (
	// ReasonMaxWait means that the call cannot start within its route's max_wait. An SDK should not send it again.
	ReasonMaxWait = "max_wait"
	// reasonClientTimeout means that the call could not end within its client's timeout. An SDK's retry has a new timeout.
	reasonClientTimeout = "client_timeout"
)

// A call that the target rejects this often, while it accepts others in between, is itself the cause. Under a rate limit that
// also happens by chance, so the number is higher.
const maxOvertaken, maxOvertakenAtRateLimit = 3, 12

// outlook is what a waiter knows about its job.
type outlook struct {
	relay.State
	progress
	startBy time.Time
}

// giveUp returns what the client gets instead of waiting any longer, or neither value if it must keep waiting. wait is the time
// until the job could start.
func (w *waiter) giveUp(o *outlook, wait time.Duration, now time.Time) (*relay.Response, error) {
	wait = max(wait, o.retryAt.Sub(now))
	switch limit := w.arrived.Add(w.route.MaxWait); {
	case wait < w.allowedWait(o, now) && !w.stalled(o) && !o.hopeless():
		return nil, nil
	case o.failure != nil:
		return nil, o.failure
	case o.rejection != nil:
		return o.rejection.response(now), nil
	case o.startBy.Before(limit) && now.Add(wait).Before(limit): // the SDK retries when it would have after its timeout
		return nil, notSent(reasonClientTimeout, max(wait, w.arrived.Add(w.client.Timeout).Sub(now)),
			fmt.Sprintf("route %q cannot complete the request within the client's timeout of %v", w.route.Name, w.client.Timeout))
	}
	return nil, notSent(ReasonMaxWait, wait, fmt.Sprintf("route %q cannot send the request within its max_wait of %v", w.route.Name, w.route.MaxWait))
}

// stalled reports whether the call has had an attempt, and the target has stopped accepting calls like it.
func (w *waiter) stalled(o *outlook) bool {
	tried := o.rejection != nil || o.failure != nil
	return tried && w.service.cfg.Queue.Prospect(w.owner()).Stalled
}

// allowedWait returns the longest estimate with which the call keeps waiting. Rounded rate-limit headers move an estimate by a
// call or two, so a new call needs a margin of 1 %. It would otherwise be rejected only minutes later.
func (w *waiter) allowedWait(o *outlook, now time.Time) time.Duration {
	const newFor = 5 * time.Second
	left := o.startBy.Sub(now)
	if now.Sub(w.arrived) < newFor {
		left -= left / 100
	}
	return left
}

func notSent(reason string, wait time.Duration, detail string) error {
	return &fault.Error{Kind: fault.Overloaded, RetryAfter: max(wait, time.Second), Limit: &fault.Limit{Reason: reason}, Detail: detail}
}

// hopeless reports whether the target rejects this call although it accepts others.
func (p *progress) hopeless() bool {
	return p.overtaken >= maxOvertakenAtRateLimit || p.overtaken >= maxOvertaken && p.rejection != nil && !p.rejection.aboutRate
}

// wasOvertaken reports whether the target has accepted another call since it last rejected this one.
func (w *waiter) wasOvertaken() bool {
	last := w.progress.rejection
	return last != nil && w.service.cfg.Queue.Prospect(w.owner()).AcceptedAt.After(last.at)
}

// startBy returns the latest start of an attempt. A job with an idempotency key or ResumeFor outlives its client, whose retry
// joins it. The caller holds Service.mu.
func (w *waiter) startBy() time.Time {
	wait, took := w.route.MaxWait, &w.history.untilHead
	if w.client.TimeoutCoversBody {
		took = &w.history.untilEnd
	}
	if w.client.Timeout > 0 && w.attached && !w.relay.Resumable {
		wait = min(wait, w.client.Timeout-max(took.reserve(w.client.Timeout), min(w.history.overrun, w.client.Timeout/2)))
	}
	return w.arrived.Add(wait)
}

// noteOverrun records a hang-up at the client's timeout, if the call was running and had spent most of that time in the queue.
func (w *waiter) noteOverrun(now time.Time) {
	w.service.mu.Lock()
	defer w.service.mu.Unlock()
	timeout, ran := w.client.Timeout, now.Sub(w.began)
	if !w.began.IsZero() && ran < timeout/2 && now.Sub(w.arrived) >= timeout*9/10 {
		w.history.overrun = max(w.history.overrun, 2*ran)
	}
}
