package routes

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

// A call gives up only between attempts, and for one of ten reasons:
//
//   - The node is draining (check).
//   - Only other nodes can connect to the target (isCutOff).
//   - The call runs here in place of its owner, and a limit has appeared (yields).
//   - The user has reached tokens_per_day (check).
//   - The call cannot start by startBy, which is the route's max_wait or what the client's timeout leaves. hold_while_down extends
//     max_wait.
//   - The request's signature is about to expire (check). An estimate does not count here, because AWS SDKs retry within seconds,
//     and would use up their tries.
//   - The target has rejected every call with its API key and model for seconds (stalled, and limits/quota/stall.go).
//   - The target keeps rejecting this call while it accepts others (hopeless).
//   - The call has come from another region, and its attempt has failed or its backends are paused (returnsToSender).
//   - The call is an upload that must be read whole to go to another region (Service.FailsOver).
//
// The client then gets the outcome of the last attempt, or a 429 if there was none.

// The values of fault.Limit.Reason for a call that the node has not sent.
const (
	// ReasonMaxWait means that the call cannot start within its route's max_wait. An SDK should not send it again.
	ReasonMaxWait = "max_wait"
	// reasonClientTimeout means that the call could not end within its client's timeout. An SDK's retry has a new timeout.
	reasonClientTimeout = "client_timeout"
	// ReasonSignatureExpired means that the call has waited as long as its signature allows. An SDK's retry has a new signature.
	ReasonSignatureExpired = "signature_expired"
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

func (w *waiter) outlook() outlook {
	state := w.relayState() // first, because an attempt updates the progress before the state
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	return outlook{state, w.progress, w.startBy()}
}

// relayState is zero for a web request, which is checked only between its attempts.
func (w *waiter) relayState() relay.State {
	if w.relay == nil {
		return relay.State{}
	}
	return w.relay.State()
}

// check returns the client's response or error, or else when to check again. estimate gets the time that the job has left to
// start, and returns its wait: the likely one for a new call, and leastWait from then on.
func (w *waiter) check(
	ctx context.Context, estimate func(left time.Duration) time.Duration, draining bool,
) (resp *relay.Response, next time.Duration, err error) {
	now := time.Now()
	held := w.checkHold(now)
	exhausted := w.checkDailyTokens(now) // before the outlook, which then shows an attempt that caused it
	o := w.outlook()
	switch {
	case o.Response != nil:
		return o.Response, 0, nil
	case o.InFlight || o.State != w.relayState():
		return nil, pollInterval, nil
	case o.ended:
		return nil, 0, o.failure
	case draining, w.isCutOff(ctx):
		err = fault.New(fault.Draining, "the node is draining")
	case exhausted != nil:
		err = exhausted
	case !w.client.SignatureExpiry.IsZero() && now.After(w.client.SignatureExpiry):
		err = notSent(ReasonSignatureExpired, 0, fmt.Sprintf("route %q cannot send the request before its signature expires", w.route.Name))
	case w.returnsToSender(&o, held), w.service.FailsOver(w.route, w.client.Transfer.Upload, o.failure != nil):
		resp, err = w.giveUp(&o, 0, now)
	case w.yields(&o, now):
		err = errYields
	case held && now.Before(o.startBy): // no estimate is possible before the target is back
		return nil, min(pollInterval, o.startBy.Sub(now)), nil
	case held:
		err = w.errHoldOutlastsClient(now)
	default:
		left := w.allowedWait(&o, now)
		wait := max(estimate(left), o.retryAt.Sub(now))
		if wait < left && !w.stalled(&o) && !o.hopeless() {
			return nil, min(pollInterval, left), nil
		}
		resp, err = w.giveUp(&o, wait, now)
	}
	w.gaveUp = w.relay == nil || w.relay.Reject(o.State, func() { w.service.cancel(ctx, w.id, discardReason(err)) })
	if !w.gaveUp { // an attempt has begun meanwhile
		return nil, pollInterval, nil
	}
	return resp, 0, err
}

// isCutOff reports whether the call must move as it would from a draining node, because only other nodes can connect to its target.
func (w *waiter) isCutOff(ctx context.Context) bool {
	members := w.service.cfg.Cluster
	if members == nil || !members.CutOff(w.lane.Target) {
		return false
	}
	return w.client.MayMove || cluster.Forwarded(ctx) && !w.call.Crossed
}

// giveUp returns what the client gets instead of waiting any longer. wait is the time until the job could start.
func (w *waiter) giveUp(o *outlook, wait time.Duration, now time.Time) (*relay.Response, error) {
	switch limit := w.arrived.Add(w.maxWait()); {
	case o.failure != nil:
		return nil, o.failure
	case o.rejection != nil:
		return o.rejection.response(now), nil
	case o.startBy.Before(limit) && now.Add(wait).Before(limit): // the SDK retries when it would have after its timeout
		w.abandon()
		return nil, notSent(reasonClientTimeout, max(wait, w.arrived.Add(w.client.Timeout).Sub(now)),
			fmt.Sprintf("route %q cannot complete the request within the client's timeout of %v%s", w.route.Name, w.client.Timeout, w.userLimitNote()))
	}
	return nil, notSent(ReasonMaxWait, wait,
		fmt.Sprintf("route %q cannot send the request within its max_wait of %v%s", w.route.Name, w.route.MaxWait, w.userLimitNote()))
}

// abandon reports to the queue that the client has given up, unless the job outlives its client.
func (w *waiter) abandon() {
	if w.attached {
		w.service.cfg.Queue.Abandon(w.lane, w.id, w.arrived)
	}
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

// leastWait returns the least time until the job starts, because a brief drop of the target's rate must not evict a call that
// would still be served in time. It counts the calls ahead only if that time might exceed left.
func (w *waiter) leastWait(left time.Duration) time.Duration {
	queue := w.service.cfg.Queue
	w.list.mu.Lock()
	ahead := w.ahead
	w.list.mu.Unlock()
	if wait := queue.LeastWait(w.lane, w.id, ahead); wait < left {
		return wait
	}
	w.list.mu.Lock()
	ahead = w.history.ahead(w)
	w.ahead = ahead
	w.list.mu.Unlock()
	return queue.LeastWait(w.lane, w.id, ahead)
}

// stalled reports whether the call has had an attempt, and the target has stopped accepting its API key and model.
func (w *waiter) stalled(o *outlook) bool {
	tried := o.rejection != nil || o.failure != nil
	return tried && w.service.cfg.Queue.Prospect(w.owner()).Stalled
}

// hopeless reports whether the target rejects this call although it accepts others.
func (p *progress) hopeless() bool {
	if p.rejection != nil && !p.rejection.aboutRate {
		return p.overtaken >= maxOvertaken
	}
	return p.overtaken >= maxOvertakenAtRateLimit
}

// wasOvertaken reports whether the target has accepted another call since it last rejected this one.
func (w *waiter) wasOvertaken() bool {
	last := w.progress.rejection
	return last != nil && w.service.cfg.Queue.Prospect(w.owner()).AcceptedAt.After(last.at)
}

// startBy returns the latest start of an attempt. A job with an idempotency key or ResumeFor outlives its client, whose retry
// joins it. The caller holds waitlist.mu.
func (w *waiter) startBy() time.Time {
	wait := w.maxWait()
	endsWithClient := w.attached && !w.resumable()
	if w.client.Timeout > 0 && endsWithClient {
		wait = min(wait, w.client.Timeout-w.history.timing.reserve(&w.client))
	}
	return w.arrived.Add(wait)
}

// overrunDecay is the number of accepted calls in which timing.overrun falls to about a third.
const overrunDecay = 128

// timing predicts how much of a client's timeout its call needs once it has started.
type timing struct {
	untilHead, untilEnd durations
	// overrun is the time to reserve since a call that had waited was still running at its client's timeout. Under lasting overload
	// every call starts as late as it may, and the longest calls would be executed for nobody. Each accepted call lowers it.
	overrun time.Duration
}

// reserve returns the part of a client's timeout that its call must not spend waiting.
func (t *timing) reserve(c *Client) time.Duration {
	took := &t.untilHead
	if c.TimeoutCoversBody {
		took = &t.untilEnd
	}
	return max(took.reserve(c.Timeout), min(t.overrun, c.Timeout/2))
}

// responded records the start of a response that is no rejection.
func (t *timing) responded(status int, took time.Duration) {
	if status < http.StatusBadRequest {
		t.untilHead.add(took)
		t.overrun -= t.overrun / overrunDecay
	}
}

// noteOverrun records a hang-up at the client's timeout, if the call was running and had spent most of that time in the queue.
func (w *waiter) noteOverrun(now time.Time) {
	w.list.mu.Lock()
	defer w.list.mu.Unlock()
	timeout, ran := w.client.Timeout, now.Sub(w.began)
	startedLate := !w.began.IsZero() && ran < timeout/2
	if startedLate && now.Sub(w.arrived) >= timeout*9/10 {
		w.history.timing.overrun = max(w.history.timing.overrun, 2*ran)
	}
}

// durations holds how long the latest calls took.
type durations struct {
	latest [8]time.Duration
	count  int
}

func (d *durations) add(took time.Duration) {
	d.latest[d.count%len(d.latest)] = took
	d.count++
}

// reserve returns the part of a client's timeout that its call is likely to need: the upper quartile of the recent durations,
// with a margin. Calls that took longer than the timeout are of another kind than this client's, and do not count.
func (d durations) reserve(timeout time.Duration) time.Duration {
	sorted := d.latest[:min(d.count, len(d.latest))]
	slices.Sort(sorted)
	shorter, _ := slices.BinarySearch(sorted, timeout)
	if shorter == 0 {
		return timeout / 5
	}
	longest := shorter - 1
	quartile := sorted[longest-longest/4]
	return min(quartile*11/10+50*time.Millisecond, timeout*9/10)
}
