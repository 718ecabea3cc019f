package job

import (
	"math"
	"time"
)

// ThrottleGrace is how long a job without its own max_retries may be throttled, counted from its first throttled attempt,
// before such attempts use up its retries.
const ThrottleGrace = 10 * time.Minute

// webhookRetryWindow is how long after a job's end a webhook with unlimited retries is retried.
const webhookRetryWindow = 24 * time.Hour

// AttemptsAllowed returns how many attempts a job in state s may make, or math.MaxInt if only its deadline limits them.
func (j *Job) AttemptsAllowed(s State) int {
	if j.Request.MaxRetries < 0 {
		return math.MaxInt
	}
	return j.Request.MaxRetries + 1 + s.directAttempts() + s.Uncharged
}

// Throttled returns s after the target has throttled its open attempt at now. It reports whether the attempt falls within
// ThrottleGrace and so does not use up a retry. For a line of a batch, that grace has no end.
func (j *Job) Throttled(s State, now time.Time) (_ State, uncharged bool) {
	if !j.Request.DefaultRetries {
		return s, false
	}
	if s.ThrottledAt == 0 {
		s.ThrottledAt = now.UnixMilli()
	}
	if now.Sub(time.UnixMilli(s.ThrottledAt)) >= ThrottleGrace && j.Request.BatchLine == nil {
		return s, false
	}
	s.Uncharged++
	return s, true
}

// Retries returns how many attempts were retries. A direct attempt is not a retry, and neither is the attempt after it.
func (s State) Retries() int { return max(s.Tried-1-s.directAttempts(), 0) }

// HasWebhook reports whether the job's result is delivered to a webhook.
func (j *Job) HasWebhook() bool { return j.Request.WebhookURL != "" }

// MayRetryWebhook reports whether a webhook that has failed the given number of attempts may be retried at time at. defaultAttempts
// is the limit for a job that does not set webhook_max_retries.
func (s Snapshot) MayRetryWebhook(attempts, defaultAttempts int, at time.Time) bool {
	switch retries := s.Job.Request.WebhookMaxRetries; {
	case retries == nil:
		return attempts < defaultAttempts
	case *retries < 0:
		return at.Before(time.UnixMilli(s.State.EndedAt).Add(webhookRetryWindow))
	default:
		return attempts <= *retries
	}
}
