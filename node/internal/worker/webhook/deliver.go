package webhook

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"math/rand/v2"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Store is the durable storage that holds pending deliveries.
type Store interface {
	// Get returns the job whose result is to be delivered.
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Payload returns the job's complete response body, which Get may truncate.
	Payload(ctx context.Context, id job.ID) ([]byte, error)
	// Postpone removes a delivery from its tenant queue and schedules it for next.DueAt.
	Postpone(ctx context.Context, e job.Entry, next job.Webhook) error
	// Settle records the final state of a delivery.
	Settle(ctx context.Context, id job.ID, next job.Webhook) error
}

// Sender makes one delivery attempt: a POST request that does not follow redirects.
type Sender interface {
	Send(ctx context.Context, c Call) Reply
}

// Call is the request to a webhook receiver.
type Call struct {
	URL     string
	ID      string       // the delivery ID, which Headers also contains
	Headers []job.Header // content type, delivery ID, attempt number and the job's webhook headers
	Extra   []job.Header // from Turn.Headers
	Body    []byte
	// WriteBody, if it is not nil, writes a large body in place of Body. It may be called more than once.
	WriteBody func(io.Writer) error
	// Confined and PublicOnly are those of job.Request.
	Confined, PublicOnly bool
	// Unsigned is set for an adapter's notification, whose receiver expects no handshake.
	Unsigned bool
}

// Observer is notified of a delivery that is recorded as delivered or failed. It must not block.
type Observer interface {
	Settled(j *job.Job, last job.Webhook)
}

// Config configures a Deliverer.
type Config struct {
	Store      Store
	Sender     Sender
	Sessions   Sessions // zero while WebSockets are disabled
	Policy     Policy
	Tracer     Tracer // nil: no spans
	Logger     *slog.Logger
	Registerer prometheus.Registerer // nil: no metrics
	Observer   Observer              // may be nil
	// Mover reports whether a delivery gets an attempt beyond its last, because another node can connect. It may be nil.
	Mover interface {
		Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool
	}
}

// Deliverer sends pending webhook deliveries. It is stateless and safe for concurrent use. The caller must not run two attempts of
// the same delivery at once.
type Deliverer struct {
	Config
	metrics metrics
	retrier *retry.Retrier // retries failed store operations
}

// storeBackoff is the longest wait between retries of a failed store operation.
const storeBackoff = 30 * time.Second

// New returns a deliverer.
func New(c Config) *Deliverer {
	return &Deliverer{Config: c, metrics: newMetrics(c.Registerer), retrier: retry.New(retry.Config{
		Limit: storeBackoff, Final: store.Final, Alarm: ratelog.NewAlarm(c.Logger, "webhook store operation failed; retrying"),
	})}
}

// Turn is a permit to make one delivery attempt now.
type Turn struct {
	Entry job.Entry
	// Held is the job if the caller has it in memory. If it is nil, Deliver reads the job from the store.
	Held *job.Snapshot
	// Headers are sent in addition to the standard delivery headers.
	Headers []job.Header
	// Depart reports whether the request may be sent now. It may block briefly.
	Depart func(ctx context.Context) bool
	// Release frees the receiver's concurrency slot and passes on the pacing signal from the response. Deliver calls it exactly
	// once.
	Release func(pace.Signal)
	// Delivery holds the rules of the receiver.
	Delivery delivery.Rules
	// Failures is the queue.Turn. It may be nil.
	Failures interface {
		ReportFailure(*job.Snapshot, pace.Signal, job.ErrorClass) (since time.Time, free bool)
	}
}

// Outcome is the result of a call to Deliver.
type Outcome uint8

const (
	// Settled means that the delivery is in a final state, whether from this attempt or an earlier one.
	Settled Outcome = iota + 1
	// Postponed means that the delivery is scheduled for a retry.
	Postponed
	// Owed means that the delivery is still pending because the process is stopping. Nothing was recorded, and the next process
	// sends it.
	Owed
	// Unsent means that Turn.Depart returned false, or that the node had no socket. The delivery stays in its queue and needs another permit.
	Unsent
)

// Deliver makes one attempt to send the job's result and records the outcome. If the outcome is Postponed, due is the time of the
// next attempt.
//
// If ctx is canceled, Deliver still records a response that has arrived. It does not record an interrupted attempt.
func (d *Deliverer) Deliver(ctx context.Context, t Turn) (_ Outcome, due time.Time) {
	var signal pace.Signal
	defer func() { t.Release(signal) }()

	call, s, outcome := d.prepare(ctx, t)
	if outcome != 0 {
		return outcome, time.Time{}
	}
	if !t.Depart(ctx) {
		return Unsent, time.Time{}
	}
	if s.Job.Request.ToSession() {
		return d.toSession(ctx, t.Entry, s, call.Body)
	}
	began := time.Now()
	reply := d.send(ctx, call, s)
	if reply.Status == 0 && ctx.Err() != nil {
		return Owed, time.Time{}
	}
	if reply.NoSocket {
		return Unsent, time.Time{}
	}
	var next job.Webhook
	now := time.Now()
	policy := d.Policy
	policy.rules = t.Delivery
	next, signal = policy.next(s, reply, now, rand.Float64())
	if next.State != job.WebhookDelivered && t.Failures != nil {
		next = t.afterFailure(s, next, signal, reply)
	}
	if next.State == job.WebhookFailed && d.Mover != nil && d.Mover.Spares(ctx, job.Deliveries, t.Entry, next.LastError) {
		next.State, next.DueAt = job.WebhookPending, time.Now().Add(pace.MinBackoff).UnixMilli()
	}
	d.log(ctx, t.Entry, next, now.Sub(began))
	return d.settle(ctx, t.Entry, s.Job, next)
}

// afterFailure reports a failed attempt to the queue, and changes next if the receiver is down or the attempt is free.
func (t *Turn) afterFailure(s job.Snapshot, next job.Webhook, signal pace.Signal, r Reply) job.Webhook {
	signal.Unreachable, signal.ConnectError = r.Unreachable, r.ConnectError
	since, free := t.Failures.ReportFailure(&s, signal, r.Class)
	if !since.IsZero() {
		next.DownSince = since.UnixMilli()
	}
	if free {
		next.Uncharged, next.State = next.Uncharged+1, job.WebhookPending
	}
	queueBacksOff := !since.IsZero() && !signal.Throttled
	if free || queueBacksOff && next.State == job.WebhookPending {
		next.DueAt = time.Now().Add(max(signal.RetryAfter.Wait, pace.MinBackoff)).UnixMilli()
	}
	return next
}

// Abandon marks a delivery as failed after its attempt panicked with the given cause.
func (d *Deliverer) Abandon(ctx context.Context, id job.ID, cause any) {
	d.Logger.Error("webhook delivery panicked", "job_id", id, "panic", cause, "stack", string(debug.Stack()))
	d.metrics.failed.Inc()
	detached := context.WithoutCancel(ctx)
	d.persist(ctx, id, "abandon", func() error {
		s, err := d.Store.Get(detached, id)
		if err != nil {
			return err
		}
		next := s.Webhook
		next.State, next.Attempts, next.LastStatus, next.LastError = job.WebhookFailed, next.Attempts+1, 0, job.Internal
		next.Order, next.DueAt = 0, 0
		if err = d.Store.Settle(detached, id, next); err == nil && d.Observer != nil {
			d.Observer.Settled(s.Job, next)
		}
		return err
	})
}

// prepare loads the job and builds the webhook request. A non-zero Outcome means that there is nothing to send.
func (d *Deliverer) prepare(ctx context.Context, t Turn) (c Call, s job.Snapshot, o Outcome) {
	o = d.persist(ctx, t.Entry.ID, "read", func() (err error) {
		if s, err = d.snapshot(ctx, t); err == nil && s.Webhook.Phase() == job.WebhookPending {
			err = d.setBody(ctx, &c, s)
		}
		return err
	})
	if o != 0 {
		return Call{}, s, o
	}
	switch {
	case s.Webhook.Phase() != job.WebhookPending:
		return Call{}, s, Settled
	case s.Job.Voided(s.State), // the job was discarded: its client got an error or was sent to another region
		s.Job.IsNotification() && s.State.Phase() != job.Completed:
		o = d.persist(ctx, t.Entry.ID, "skip", func() error {
			return d.Store.Settle(context.WithoutCancel(ctx), t.Entry.ID, job.Webhook{State: job.WebhookSkipped})
		})
		return Call{}, s, cmp.Or(o, Settled)
	}
	id, q := DeliveryID(s.Job.ID), &s.Job.Request
	return Call{
		URL: q.WebhookURL, ID: id, Headers: headers(id, s), Extra: t.Headers, Body: c.Body, WriteBody: c.WriteBody,
		Confined: q.Confined, PublicOnly: q.PublicOnly, Unsigned: s.Job.IsNotification(),
	}, s, 0
}

func (d *Deliverer) snapshot(ctx context.Context, t Turn) (job.Snapshot, error) {
	if t.Held != nil {
		return *t.Held, nil
	}
	return d.Store.Get(context.WithoutCancel(ctx), t.Entry.ID)
}

// streamedBytes is the size above which a response body is encoded as a stream.
const streamedBytes = 256 << 10

// setBody sets the body of c. The store may drop the complete response body once a delivery is settled. A redriven
// delivery then contains only the retained prefix, marked as truncated.
func (d *Deliverer) setBody(ctx context.Context, c *Call, s job.Snapshot) (err error) {
	var payload []byte
	if r := s.State.Result; r != nil && r.Truncated {
		payload, err = d.Store.Payload(context.WithoutCancel(ctx), s.Job.ID)
		switch {
		case err != nil && !store.MovedOn(err):
			return err
		case err != nil || len(payload) <= len(r.Body): // the store has no more than s does
			payload = nil
		}
	}
	if r := s.State.Result; r != nil && s.Job.IsNotification() {
		if c.Body = payload; payload == nil {
			c.Body = r.Body
		}
		return nil
	}
	if s.Job.Request.ToSession() {
		c.Body, err = sessionPayload(s, payload, d.Sessions.MaxBytes)
		return err
	}
	if len(payload) > streamedBytes {
		c.WriteBody = func(w io.Writer) error { return writeBody(w, s, payload) }
		return nil
	}
	c.Body, err = Body(s, payload)
	return err
}

// settle records the outcome of an attempt.
func (d *Deliverer) settle(ctx context.Context, e job.Entry, j *job.Job, next job.Webhook) (Outcome, time.Time) {
	d.metrics.attempt(next.State)
	done, due := Settled, time.Time{}
	record := func(ctx context.Context) error { return d.Store.Settle(ctx, e.ID, next) }
	recorded := func(s job.Snapshot) bool { return s.Webhook.State.Settled() }
	if next.State == job.WebhookPending {
		done, due = Postponed, time.UnixMilli(next.DueAt)
		record = func(ctx context.Context) error { return d.Store.Postpone(ctx, e, next) }
		recorded = func(s job.Snapshot) bool {
			return s.Webhook.Phase() == job.WebhookPending && s.Webhook.Attempts == next.Attempts
		}
	}
	o := d.persist(ctx, e.ID, "record", func() error { return store.Certain(ctx, d.Store, e.ID, record, recorded) })
	if o != 0 {
		return o, time.Time{}
	}
	if done == Settled && d.Observer != nil {
		d.Observer.Settled(j, next)
	}
	return done, due
}

// persist retries a store operation until it succeeds, and then returns 0. It returns Settled if the delivery is gone or already
// final, and Owed if ctx is done or the store is closed first.
func (d *Deliverer) persist(ctx context.Context, id job.ID, step string, do func() error) Outcome {
	switch err := d.retrier.Do(ctx, step, id, do); {
	case err == nil:
		return 0
	case store.MovedOn(err):
		return Settled
	default:
		return Owed
	}
}

// DeliveryID returns the ID of a job's webhook delivery. It is the same for every attempt.
func DeliveryID(id job.ID) string { return "webhook:" + id.String() }

// headers returns the standard headers of the next delivery attempt, and the job's own.
func headers(id string, s job.Snapshot) []job.Header {
	attempt := strconv.Itoa(s.Webhook.Attempts + 1)
	return append([]job.Header{
		{Name: "Content-Type", Value: "application/json"},
		{Name: "X-Aqueduct-Delivery-Id", Value: id},
		{Name: "X-Aquifer-Delivery-Id", Value: id},
		{Name: "X-Aqueduct-Delivery-Attempt", Value: attempt},
		{Name: "X-Aquifer-Delivery-Attempt", Value: attempt},
	}, s.Job.Request.WebhookHeaders...)
}
