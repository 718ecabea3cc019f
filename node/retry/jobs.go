// Package retry decides whether and when a job whose attempt has failed is tried again (Policy), and repeats failed operations on
// the job store (Retrier). Package dispatch classifies an attempt's outcome, and package agenda puts a due retry back in its queue.
package retry

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// throttledBackoffMax limits the back-off within job.ThrottleGrace. Most limits reset every minute, and a longer wait would
// miss that.
const throttledBackoffMax = 30 * time.Second

// Policy limits the waits between the attempts of a job.
type Policy struct {
	BackoffMax    time.Duration // cap on the exponential back-off
	RetryAfterMax time.Duration // cap on a target's Retry-After
}

// Next returns the job's state after an attempt that failed at now, and the wait before the next one: the target's Retry-After, or
// else an exponential back-off with jitter, which is uniform in [0,1). ok is false if the job has no attempts left.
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
	failures, limit := s.State.Retries()-s.State.Uncharged, p.BackoffMax
	if uncharged {
		failures, limit = s.State.Uncharged, min(limit, throttledBackoffMax)
	}
	return next, hint.Or(pace.Backoff(failures, limit, jitter), p.RetryAfterMax), s.State.Tried < s.Job.AttemptsAllowed(next)
}
