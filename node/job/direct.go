package job

import "net/http"

// ReasonRerouted is the reason with which a Reroutable job ends when it is left to another region.
const ReasonRerouted = "rerouted"

// Voided reports whether the job was discarded on ending in state s. A discarded job frees its idempotency key and has no result
// and no webhook.
func (j *Job) Voided(s State) bool {
	return j.Tentative(s) && s.Phase() == Failed || s.Reason == ReasonRerouted || s.Reason == ReasonNotExecuted
}

// Tentative reports whether the job, in state s, will be discarded unless its direct attempt completes it.
func (j *Job) Tentative(s State) bool { return j.DirectOnly && !s.Committed }

// Idempotent reports whether the request's method is safe to execute twice (RFC 9110, 9.2.2).
func (r *Request) Idempotent() bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return true
	default:
		return false
	}
}
