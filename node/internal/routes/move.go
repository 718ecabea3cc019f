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
		e, isFault := errors.AsType[*fault.Error](err)
		brief := isFault && e.Kind == fault.Unavailable && e.RetryAfter == time.Second
		mayHaveMoved := w.service.cfg.Cluster != nil && !w.async && !w.registered()
		if !brief || !mayHaveMoved || time.Since(w.arrived) >= resubmitTime {
			return receipt, err
		}
		if !ctxtime.Sleep(ctx, resubmitInterval) {
			return receipt, ctx.Err()
		}
	}
}

// prepareMove reports whether a call that has ended with err can go to another node. It then reads a spilled body back into q, as
// soon as the memory budget allows.
func (w *waiter) prepareMove(ctx context.Context, q *job.Request, err error) bool {
	moves := w.client.MayMove && fault.Is(err, fault.Draining)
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
