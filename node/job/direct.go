package job

import "net/http"

// ReasonRerouted is the reason with which a Reroutable job ends when it is left to another region.
const ReasonRerouted = "rerouted"

// Begun returns the initial state of a job whose first attempt starts as soon as the job is stored.
func (j *Job) Begun() State { return State{Tried: 1, Direct: j.Direct} }

// Void reports whether the job is discarded when it ends with the given status, which is the case for a failed direct-only job.
func (j *Job) Void(end Status) bool { return j.DirectOnly && end == Failed }

// Voided reports whether the job was discarded on ending in state s. A discarded job frees its idempotency key and has no result
// and no webhook.
func (j *Job) Voided(s State) bool {
	sentAgain := s.Reason == ReasonRerouted || s.Reason == ReasonNotExecuted || s.Reason == ReasonMovedToOwner
	return j.Tentative(s) && s.Phase() == Failed || sentAgain
}

// Tentative reports whether the job, in state s, will be discarded unless its direct attempt completes it.
func (j *Job) Tentative(s State) bool { return j.DirectOnly && !s.Committed }

// Provisional reports whether the job's direct attempt may discard it, so that its idempotency key must not be published yet.
func (j *Job) Provisional() bool { return j.DirectOnly || j.Reroutable }

// directAttempts returns how many of the job's attempts were direct. Only the first can be.
func (s State) directAttempts() int {
	if s.Direct {
		return 1
	}
	return 0
}

// Idempotent reports whether the request's method is safe to execute twice (RFC 9110, 9.2.2).
func (r *Request) Idempotent() bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return true
	default:
		return false
	}
}
