// Package retry decides whether and when a job whose attempt has failed is tried again (Policy), and repeats failed operations on
// the job store (Retrier). Package dispatch classifies an attempt's outcome, and package agenda puts a due retry back in its queue.
package retry

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// throttledBackoffMax limits the back-off within job.ThrottleGrace. Most limits reset every minute, and a longer wait would
	// miss that.
	throttledBackoffMax = 30 * time.Second
	// relayedBackoffMax limits the back-off of a job whose client waits, before it is halved.
	relayedBackoffMax = 8 * time.Second
)

// Policy limits the waits between the attempts of a job.
type Policy struct {
	BackoffMax    time.Duration // cap on the exponential back-off
	RetryAfterMax time.Duration // cap on a target's Retry-After
}

// Next returns the job's state after an attempt that failed at now, and the wait before the next one. ok is false if the job has
// no attempts left.
//
// A throttled attempt may not use up a retry. Such attempts have their own back-off sequence, so that they do not lengthen the
// wait after a later failure of another kind.
func (p Policy) Next(
	s job.Snapshot, throttled bool, hint pace.RetryAfter, now time.Time, jitter float64,
) (_ job.State, wait time.Duration, ok bool) {
	next, uncharged := s.State, false
	if throttled {
		next, uncharged = s.Job.Throttled(s.State, now)
	}
	failures := s.State.Retries() - s.State.Uncharged
	endures := delivery.Endures(s.Job)
	if endures || s.Job.Request.MaxRetries < 0 { // the end of a hold must not begin a long back-off again
		failures = max(failures, serverFailures(s.State))
	}
	if uncharged {
		failures = s.State.Uncharged
		p.BackoffMax = min(p.BackoffMax, throttledBackoffMax)
	}
	mayShorten := throttled && (uncharged || !endures) // a short Retry-After must not spend long retries in seconds
	return next, p.AfterFailure(failures, mayShorten, hint, jitter), s.State.Tried < s.Job.AttemptsAllowed(next)
}

// serverFailures counts the recorded attempts that a server or its proxy has failed, free ones included.
func serverFailures(s job.State) (n int) {
	for _, a := range s.Attempts {
		throttled := a.Status == http.StatusServiceUnavailable && a.Asked
		if a.Status >= http.StatusInternalServerError && !throttled || a.Error == job.ConnClosed || a.Error == job.ConnReset {
			n++
		}
	}
	return n
}

// NextRelayed is Next for a job whose client waits for the response. The back-off is halved, so that it starts at half a second as
// in the SDKs of OpenAI and Anthropic. A back-off that passes the job's deadline stays whole, so that the job fails at once.
func (p Policy) NextRelayed(
	s job.Snapshot, throttled bool, hint pace.RetryAfter, now time.Time, jitter float64,
) (_ job.State, wait time.Duration, ok bool) {
	p.BackoffMax = min(p.BackoffMax, relayedBackoffMax)
	next, wait, ok := p.Next(s, throttled, hint, now, jitter)
	if !hint.OK && !s.Job.Expired(now.Add(wait)) {
		wait /= 2
	}
	return next, wait, ok
}

// AfterDirect returns the wait after a failed direct attempt: the target's Retry-After, or else none. The job then joins its queue,
// which paces it. A direct attempt uses up no retry.
func (p Policy) AfterDirect(hint pace.RetryAfter) time.Duration { return hint.Or(0, p.RetryAfterMax) }

// AfterFailure is Delay, except that only a throttled response may shorten the back-off. After any other, the queue does not slow
// the tenant down, so "Retry-After: 0" would make a tight loop.
func (p Policy) AfterFailure(before int, throttled bool, hint pace.RetryAfter, jitter float64) time.Duration {
	wait := p.Delay(before, hint, jitter)
	if throttled {
		return wait
	}
	return max(wait, pace.Backoff(before, p.BackoffMax, jitter))
}

// Delay returns the wait after a failed attempt at a job or a webhook: the target's Retry-After, or else an exponential back-off.
// before is the number of earlier failures, and jitter is uniform in [0,1).
func (p Policy) Delay(before int, hint pace.RetryAfter, jitter float64) time.Duration {
	return hint.Or(pace.Backoff(before, p.BackoffMax, jitter), p.RetryAfterMax)
}
