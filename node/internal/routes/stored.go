package routes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ErrElsewhere is wrapped by the fault for a repeated request whose job is on another node.
var ErrElsewhere = errors.New("the job is on another node")

// repeat handles a request whose idempotency key already has a job. It returns the outcome of a finished job whose client waits.
func (w *waiter) repeat(ctx context.Context, first intake.Receipt, q *job.Request) (*relay.Response, error) {
	id := first.ID
	switch {
	case first.JobGone && w.async:
		return nil, nil
	case first.JobGone:
		return nil, fault.New(fault.Conflict,
			"the Idempotency-Key belongs to job %s, which has run; the node has deleted its response for room", id)
	}
	s, err := w.service.cfg.Store.Get(ctx, id)
	switch elsewhere := errors.Is(err, store.ErrNotFound); {
	case elsewhere && w.async && !first.Inexact: // otherwise only the job's node can compare the credentials
		return nil, nil
	case elsewhere:
		return nil, fmt.Errorf("%w: %w", ErrElsewhere,
			fault.New(fault.Conflict, "the Idempotency-Key belongs to job %s, which is on another node; see GET /jobs/%[1]s", id))
	case err != nil:
		return nil, err
	case !routing.SameCaller(&s.Job.Request, q):
		return nil, routing.ErrOtherCaller
	case w.async:
		return nil, nil
	}
	return w.join(ctx, s)
}

// join makes w wait for a job that an earlier request has submitted. It returns the outcome of a finished job.
func (w *waiter) join(ctx context.Context, s job.Snapshot) (*relay.Response, error) {
	w.progress.retryAt = time.UnixMilli(s.NotBefore())
	w.register(s.Job)
	state := w.relay.State()
	if !s.State.Phase().Ended() || state.InFlight {
		return nil, nil
	}
	w.unregister()
	w.replayed = true
	if state.Response != nil {
		return state.Response, nil
	}
	resp, err := w.storedResponse(ctx, s)
	if err != nil {
		w.relay.Leave()
	}
	return resp, err
}

// checkEnded returns the outcome of a job that has ended without serving w: the job was cancelled, or served another request.
func (w *waiter) checkEnded(ctx context.Context) (*relay.Response, error) {
	switch {
	case w.live == nil && w.relay.State().InFlight: // a slow call needs neither events nor the store
		return nil, nil
	case w.live == nil:
		w.live = w.service.cfg.Hub.Subscribe(w.id) // before the read, so that no end is missed
	case !hasEnded(w.live):
		return nil, nil
	}
	s, err := w.service.cfg.Store.Get(ctx, w.id)
	switch o := w.outlook(); {
	case o.InFlight || o.ended: // the attempt delivers the complete response
		return nil, nil
	case errors.Is(err, store.ErrNotFound):
		return nil, &fault.Error{Kind: fault.Unavailable, Detail: "the job has left this node; send the request again", RetryAfter: time.Second}
	case err != nil, !s.State.Phase().Ended():
		return nil, nil //nolint:nilerr // a read error is no reason to give up a job that can still run
	}
	return w.storedResponse(ctx, s)
}

// hasEnded reports, without blocking, whether a subscription has received the job's terminal event or will receive nothing more.
func hasEnded(live *events.Subscription) bool {
	done, cancel := context.WithCancel(context.Background())
	cancel()
	for {
		if _, err := live.Next(done); err != nil {
			return !errors.Is(err, context.Canceled)
		}
	}
}

// storedResponse returns the outcome of a finished job.
func (w *waiter) storedResponse(ctx context.Context, s job.Snapshot) (*relay.Response, error) {
	switch {
	case s.State.Cancelled():
		return nil, errCancelled()
	case s.State.Result == nil:
		e := &TargetError{Detail: s.State.Reason}
		for _, a := range s.State.Attempts {
			e.Class = a.Error
			e.MaybeExecuted = e.MaybeExecuted || a.MaybeExecuted
		}
		return nil, e
	}
	resp, err := relay.Stored(ctx, w.service.cfg.ResultBodies, s)
	if resp == nil {
		return nil, cmp.Or(err, errTooLarge())
	}
	w.replayed = true
	return resp, nil
}
