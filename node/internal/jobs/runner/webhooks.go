package runner

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/sendlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// maxSocketWait is how long a delivery waits for a file descriptor before it returns to its queue.
const maxSocketWait = time.Hour

// Webhooks runs the attempts of the webhook queue.
type Webhooks struct {
	// Attempts is the context of all attempts. Cancelling it aborts those in flight.
	Attempts context.Context
	NodeID   string
	Payloads Payloads
	// Holds keeps a delivery from being attempted and handed off at the same time. It is nil without handoff.
	Holds     *handoff.Holds
	Deliverer *webhook.Deliverer
	// Suspends reports whether it has suspended a delivery in its queue, instead of letting it start.
	Suspends func(job.Entry) bool
	// Drops reports whether a delivery must be dropped, because a cancellation has missed it. It may be nil.
	Drops func(context.Context, job.ID) bool
	// SendLimit may be nil.
	SendLimit *sendlimit.Limiter
	// Wake notifies the scheduler of a retry that is due at the given time.
	Wake func(at time.Time)

	inFlight inFlight
}

// Run implements queue.Runner. A delivery that panics is marked as failed and can be redriven.
func (w *Webhooks) Run(_ context.Context, permit *queue.Turn) (v queue.Verdict) {
	if w.Suspends(permit.Entry) {
		return queue.Unsent
	}
	if !w.Holds.Enter(permit.Entry.ID) {
		return queue.Waits
	}
	defer w.Holds.Free(permit.Entry.ID)
	defer func() {
		if cause := recover(); cause != nil {
			w.Deliverer.Abandon(w.Attempts, permit.Entry.ID, cause)
			v = queue.Ended
		}
	}()
	a := w.inFlight.begin(w.Attempts, permit.Entry.ID)
	defer w.inFlight.end(permit.Entry.ID, a)
	if w.Drops != nil && w.Drops(a.Context, permit.Entry.ID) {
		w.Abort(permit.Entry.ID)
		return w.interrupted(a, permit.Entry.ID)
	}
	socket, ok := w.SendLimit.Acquire(a.Context, permit.Entry.Lane.Target, time.Now().Add(maxSocketWait))
	if ok {
		defer func() { w.SendLimit.Release(socket, v == queue.Ended) }()
	}
	switch {
	case !ok && a.Err() != nil:
		return w.interrupted(a, permit.Entry.ID)
	case !ok, socket.Waited && w.Suspends(permit.Entry):
		return queue.Unsent
	}
	return w.deliver(socket.Context, a, permit)
}

// deliver makes the attempt, unless the receiver is down.
func (w *Webhooks) deliver(ctx context.Context, a *attempt, permit *queue.Turn) queue.Verdict {
	lease, ok := w.Payloads.reserve(ctx, permit)
	defer lease.End()
	if !ok {
		return w.interrupted(a, permit.Entry.ID)
	}
	if permit.Held != nil && !permit.MayAttempt(permit.Held) {
		return queue.Unsent
	}
	outcome, due := w.Deliverer.Deliver(lease, webhook.Turn{
		Entry: permit.Entry, Held: permit.Held, Depart: permit.Depart, Release: permit.Release, Failures: permit,
		Headers: dispatch.Headers(dispatch.Identity{NodeID: w.NodeID}, worker.LoadOf(permit)), Delivery: permit.Delivery(),
	})
	switch outcome {
	case webhook.Postponed:
		w.Wake(due)
		return queue.Waits
	case webhook.Unsent:
		return queue.Unsent
	case webhook.Owed:
		return w.interrupted(a, permit.Entry.ID)
	default:
		crashpoint.Reach(crashpoint.Settled)
		return queue.Ended
	}
}

// Payloads wraps the store so that the payloads that deliveries read count against a memory budget.
type Payloads struct {
	store.Store
	Memory *dispatch.Room
	// MaxBytes is the size of the largest payload. It is reserved for a payload of unknown length.
	MaxBytes int64
}

// reserve reserves memory for a delivery's payload before the payload is read. Only a truncated result has a separate
// payload. reserve releases the permit and returns false if ctx ends first.
func (p Payloads) reserve(ctx context.Context, permit *queue.Turn) (*dispatch.Lease, bool) {
	l := p.Memory.Lease(ctx)
	if permit.Held == nil {
		if s, err := p.Get(ctx, permit.Entry.ID); err == nil { // after an error, the deliverer repeats the read and handles it
			permit.Held = &s
		}
	}
	if permit.Held == nil || permit.Held.State.Result == nil || !permit.Held.State.Result.Truncated {
		return l, true
	}
	if l.Take(ctx, cmp.Or(permit.Held.State.Result.Length, p.MaxBytes)) != nil {
		permit.Release(pace.Signal{})
		return l, false
	}
	return l, true
}

// Payload reads a payload and shrinks the reservation to its size.
func (p Payloads) Payload(ctx context.Context, id job.ID) ([]byte, error) {
	body, err := p.Store.Payload(ctx, id)
	dispatch.LeaseOf(ctx).Keep(int64(len(body)))
	return body, err
}

// WebhookSender implements webhook.Sender with a dispatcher.
type WebhookSender struct {
	Dispatcher *dispatch.Dispatcher
	Signer     *signing.Signer
	// Files keeps a large body while the receiver reads it.
	Files *tempfile.Dir
	// Timeout returns the attempt timeout for a receiver.
	Timeout func(host string) time.Duration
	// Confine returns the context for a call that has Confined set.
	Confine func(context.Context) context.Context
}

// Send signs a delivery and makes one attempt.
func (s *WebhookSender) Send(ctx context.Context, c webhook.Call) (reply webhook.Reply) {
	if c.Confined {
		ctx = s.Confine(ctx)
	}
	if c.PublicOnly {
		ctx = fence.PublicOnly(ctx, "")
	}
	origin := job.TargetOf(c.URL)
	timeout := s.Timeout(job.Lane{Target: origin}.Host())
	body := outgoing{files: s.Files, lease: dispatch.LeaseOf(ctx)}
	defer func() { body.file.Release() }()
	if err := body.take(&c); err != nil {
		return webhook.Reply{Class: job.Internal}
	}
	delivery := signing.Delivery{Origin: origin, ID: c.ID, Load: func() ([]byte, error) { return body.load(ctx) }}
	delivery.Body, delivery.File = body.forms()
	send := func(signature []job.Header, signed []byte) int {
		call := dispatch.Call{
			Method: http.MethodPost, URL: c.URL, Timeout: timeout,
			Headers: c.Headers, Extra: append(slices.Clip(c.Extra), signature...),
		}
		if len(signed) > len(delivery.Body) { // it is encrypted, and so is not sent again
			body.keep(signed)
		}
		call.Body, call.BodyReader = body.forms()
		out, signal := s.Dispatcher.Do(ctx, call)
		crashpoint.Reach(crashpoint.Delivered)
		reply = webhook.Reply{
			Status: out.Status, Class: out.Class, Header: out.Header, Body: out.Body, Unreachable: signal.Unreachable, NoSocket: out.NoSocket(),
		}
		if reply.Unreachable {
			reply.ConnectError = out.Reason()
		}
		return out.Status
	}
	if c.Unsigned {
		send(nil, nil)
	} else if s.Signer.Deliver(ctx, delivery, send) != nil { // the signer has logged the cause
		return webhook.Reply{Class: job.Internal}
	}
	return reply
}
