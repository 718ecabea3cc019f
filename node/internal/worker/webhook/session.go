package webhook

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/websocket"
)

// sessionWait is when a delivery to a session is retried, unless SessionWaits retries it earlier.
const sessionWait = time.Minute

// hostRequired is the last error of a delivery that has got websocket.ErrHostRequired.
const hostRequired job.ErrorClass = "host_required"

// Sessions adds the outcomes of jobs to WebSocket sessions.
type Sessions struct {
	// Append records a job's event, unless the session has it. Its errors are those of websocket.Server.ApplyAt.
	Append func(ctx context.Context, s job.Snapshot, payload []byte) error
	// MaxBytes is the size of the largest payload.
	MaxBytes int
	Waits    *SessionWaits
}

// sessionPayload returns the payload of a job's event, with as much of the response body as fits into maxBytes. whole
// is like the payload of Body.
func sessionPayload(s job.Snapshot, whole []byte, maxBytes int) ([]byte, error) {
	body := s.Report()
	var result job.Result
	if s.State.Result != nil {
		result = *s.State.Result
	}
	if whole != nil {
		result.Body = whole
		result.Truncated = false
	}
	for room := max(maxBytes, 0); ; {
		if len(result.Body) > room {
			result.Body = result.Body[:room]
			result.Truncated = true
		}
		body.Shown = result.Show(nil)
		payload, err := marshal(&body)
		if err != nil || len(payload) <= maxBytes || len(result.Body) == 0 {
			return payload, err
		}
		room = int(int64(len(result.Body)) * int64(max(maxBytes, 0)) / int64(len(payload)+256)) // escapes make it longer
	}
}

// toSession makes one attempt of a delivery to a session, and records it. A session is no receiver, so a failure slows
// no other delivery, and uses no retry.
func (d *Deliverer) toSession(ctx context.Context, e job.Entry, s job.Snapshot, payload []byte) (Outcome, time.Time) {
	began := time.Now()
	err := errors.ErrUnsupported
	if d.Sessions.Append != nil {
		err = d.Sessions.Append(ctx, s, payload)
	}
	if err != nil && ctx.Err() != nil {
		return Owed, time.Time{}
	}
	next := afterAppend(s, err, time.Now())
	d.log(ctx, e, next, time.Since(began))
	outcome, due := d.settle(ctx, e, s.Job, next)
	mayWait := err != nil || s.Webhook.Attempts > 0
	if mayWait && d.Sessions.Waits != nil {
		d.Sessions.Waits.record(e, causeOf(err), due)
	}
	return outcome, due
}

// afterAppend returns the state of a delivery after an attempt.
func afterAppend(s job.Snapshot, err error, now time.Time) job.Webhook {
	next := job.Webhook{State: job.WebhookFailed, Attempts: s.Webhook.Attempts + 1, Uncharged: s.Webhook.Uncharged}
	switch {
	case err == nil:
		next.State = job.WebhookDelivered
		next.LastStatus = http.StatusCreated
		next.DeliveredAt = now.UnixMilli()
	case errors.Is(err, websocket.ErrHostRequired):
		next.LastStatus = http.StatusBadRequest
		next.LastError = hostRequired
	default:
		next.LastStatus = http.StatusServiceUnavailable
		next.Uncharged++
		if due := now.Add(sessionWait); s.MayRetryWebhook(0, 1, due) {
			next.State = job.WebhookPending
			next.DueAt = due.UnixMilli()
		}
	}
	return next
}
