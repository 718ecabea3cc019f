package webhook

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Policy is the retry policy for webhook deliveries.
type Policy struct {
	// MaxAttempts is how many attempts a delivery may make if its job does not set webhook_max_retries.
	MaxAttempts int
	// BackoffMax caps the exponential backoff. RetryAfterMax caps a delay that the receiver requests.
	BackoffMax, RetryAfterMax time.Duration

	rules delivery.Rules // of the receiver; Deliver sets them
}

// Reply is the result of one delivery attempt.
type Reply struct {
	Status int            // the receiver's HTTP status; 0 if there was no response
	Class  job.ErrorClass // why the response is missing or incomplete; empty otherwise
	Header http.Header    // the response headers
	Body   []byte         // the start of the response's body
	// Unreachable is set if the attempt failed to connect, and ConnectError says why.
	Unreachable  bool
	ConnectError string
	// NoSocket means that the node could not open a socket. Such an attempt does not count.
	NoSocket bool
}

// verdict is the classification of a reply.
type verdict uint8

const (
	delivered   verdict = iota + 1
	rejected            // the receiver rejected the delivery
	unreachable         // no response, and a retry would fail in the same way
	retryable           // a retry may succeed
)

// classifyReply returns the verdict on a reply and the pacing signal for its receiver. The status decides even if the rest of the
// response was lost.
func classifyReply(r Reply, now time.Time) (verdict, pace.Signal) {
	signal := pace.ReadResponse(r.Status, r.Header, r.Body, now)
	if r.Status == 0 && !r.Class.Final() || r.Status == http.StatusNotFound { // receivers return 404 during a deploy
		signal = pace.ReadSignal(r.Status, true, r.Header, now)
	}
	signal.Served.Complete, signal.TimedOut = r.Class == "", r.Class == job.Timeout
	switch {
	case signal.Failed && !signal.NoRetry:
		return retryable, signal
	case r.Status == 0:
		return unreachable, signal
	case !signal.Failed && r.Status >= 200 && r.Status <= 299:
		return delivered, signal
	default:
		return rejected, signal
	}
}

// next returns the delivery's state after an attempt: final, or pending with a retry time. jitter is uniform from 0 to 1.
func (p Policy) next(s job.Snapshot, r Reply, now time.Time, jitter float64) (job.Webhook, pace.Signal) {
	v, signal := classifyReply(r, now)
	signal.RetryAfter = signal.RetryAfter.UpTo(p.RetryAfterMax)
	signal.Repeated = s.Webhook.Attempts > 0
	delays := retry.Policy{BackoffMax: p.BackoffMax, RetryAfterMax: p.RetryAfterMax}
	failures := s.Webhook.Attempts - s.Webhook.Uncharged
	due := now.Add(delays.AfterFailure(failures, signal.Throttled, signal.RetryAfter, jitter))
	w := s.Webhook
	w.Attempts++
	w.LastStatus, w.LastError, w.LastLocation = r.Status, "", locationOf(r)
	if r.Status == 0 {
		w.LastError = r.Class
	}
	w.Order, w.DueAt, w.DownSince = 0, 0, 0
	switch {
	case v == delivered:
		w.State, w.DeliveredAt = job.WebhookDelivered, now.UnixMilli()
	case v == rejected:
		w.State = job.WebhookRejected
	case v == unreachable || !p.rules.MayRetryWebhook(s, w.Attempts-w.Uncharged, p.MaxAttempts, due):
		w.State = job.WebhookFailed
	default:
		w.State, w.DueAt = job.WebhookPending, due.UnixMilli()
	}
	return w, signal
}
