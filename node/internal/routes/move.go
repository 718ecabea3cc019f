package routes

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A call with an idempotency key repeats its submission for this long, and at this interval.
const resubmitTime, resubmitInterval = 3 * time.Second, 250 * time.Millisecond

// submitKeyed submits a call that is not attached. In a cluster it retries a fault that should pass within a second: when a call
// moves, its idempotency key may still belong to the job that the stopping node is discarding.
func (w *waiter) submitKeyed(ctx context.Context, sub intake.Submission) (intake.Receipt, error) {
	for {
		receipt, err := w.service.cfg.Submit(ctx, sub)
		if !isBrief(err) || !w.mayResubmit() {
			return receipt, err
		}
		if !ctxtime.Sleep(ctx, resubmitInterval) {
			return receipt, ctx.Err()
		}
	}
}

// isBrief reports whether err is a fault that should pass within a second, such as a busy idempotency key or a failed request to Valkey.
func isBrief(err error) bool {
	e, isFault := errors.AsType[*fault.Error](err)
	if !isFault || e.Kind != fault.Unavailable {
		return false
	}
	return 0 < e.RetryAfter && e.RetryAfter <= time.Second
}

// mayResubmit reports whether the call may have just moved from another node, and has no job here yet.
func (w *waiter) mayResubmit() bool {
	if w.service.cfg.Cluster == nil || w.async {
		return false
	}
	return !w.registered() && time.Since(w.arrived) < resubmitTime
}

// errYields ends the wait of a call that is to move to its owner. A client gets it only if the move fails.
var errYields error = &fault.Error{
	Kind: fault.Unavailable, RetryAfter: time.Second, Detail: "the node cannot pass the call on to its owner",
}

// mayHaveYielded reports whether a call is of the kind that can move to its owner. c may be nil.
func mayHaveYielded(c *job.Call) bool { return c.IsPlain() && !c.AtPort }

// yields reports whether a call must move to its owner. Each node that kept its calls would apply the whole limit, or
// search for it on its own. A rejected call stays until its retry is nearly due.
func (w *waiter) yields(o *outlook, now time.Time) bool {
	if !w.client.Transfer.InPlaceOfOwner || w.call.AtPort {
		return false
	}
	nearlyDue := o.retryAt.Sub(now) <= 2*pollInterval
	inTime := o.retryAt.Before(o.startBy) && now.Before(o.startBy) // else the client gets this node's last rejection
	return nearlyDue && inTime && w.service.cfg.Cluster.WaitsAtOwner(w.route.Name)
}

// discardReason returns the reason that ends the job of a call that has given up with err.
func discardReason(err error) string {
	if errors.Is(err, errYields) {
		return job.ReasonMovedToOwner
	}
	return job.ReasonNotExecuted
}

// waitedHeader holds the milliseconds since a call that has yielded first arrived.
const waitedHeader = "X-Aquifer-Waited-Ms"

// CarryWait records in the headers of a call that yields how long it has waited, so that its limits do not start again.
func (r Result) CarryWait(h http.Header) {
	h.Set(waitedHeader, strconv.FormatInt(time.Since(r.waiter.arrived).Milliseconds(), 10))
}

// carriedWait returns the time that CarryWait has recorded, or 0.
func carriedWait(h http.Header) time.Duration {
	value := h.Get(waitedHeader)
	if value == "" {
		return 0
	}
	ms, _ := strconv.ParseUint(value, 10, 24)   // 0 if malformed, and at most a few hours
	return time.Duration(ms) * time.Millisecond //nolint:gosec // it has 24 bits
}

// prepareMove reports whether a call that has ended with err can go to another node. It then reads a spilled body back into q, as
// soon as the memory budget allows.
func (w *waiter) prepareMove(ctx context.Context, q *job.Request, err error) bool {
	moves := w.client.MayMove && fault.Is(err, fault.Draining)
	if errors.Is(err, errYields) {
		moves = ctxtime.Sleep(ctx, time.Until(w.outlook().retryAt))
	}
	if !moves || w.spilled == nil {
		return moves
	}
	ctx, cancel := context.WithTimeout(ctx, w.route.MaxWait)
	defer cancel()
	bodies := w.service.cfg.Bodies
	if bodies.Reserve(ctx, w.spilled.Size()) != nil {
		return false
	}
	if q.Body, err = w.spilled.Bytes(); err != nil {
		w.releaseMoved()
	}
	return err == nil
}

// Move returns the result of forward, which sends a Movable call to another node. It then releases the body's memory.
func (r Result) Move(forward func() (status int)) int {
	defer r.waiter.releaseMoved()
	return forward()
}

func (w *waiter) releaseMoved() {
	if w.spilled != nil {
		w.service.cfg.ReleaseBody(w.spilled.Size())
	}
}
