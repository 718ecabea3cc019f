package routes

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/intake"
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

// yields reports whether a call must move to its owner. Each node that kept its calls would probe the target on its
// own, and take the others' successes for a limit that has fallen. A rejected call stays until its retry is nearly due.
func (w *waiter) yields(o *outlook, now time.Time) bool {
	mayYield := w.client.Transfer.InPlaceOfOwner && !w.call.AtPort
	return mayYield && o.retryAt.Sub(now) <= 2*pollInterval && w.service.IsThrottled(w.route)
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
