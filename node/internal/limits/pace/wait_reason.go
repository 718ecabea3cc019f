package pace

import "time"

// Wait is a delay and its reason.
type Wait struct {
	For    time.Duration
	Reason Reason
}

// Reason is the cause of a job's wait.
type Reason uint8

// The reasons for a wait. This package never returns WaitBackoff, WaitNotReady or WaitPromptCache; they exist for its callers.
const (
	// NoWait means that nothing delays the job.
	NoWait Reason = iota
	// WaitRate means that the target's rate limit, or the tenant's reduced rate after failures, delays the job.
	WaitRate
	// WaitConcurrency means that the target's concurrency limit is reached.
	WaitConcurrency
	// WaitFairShare means that other tenants are served first.
	WaitFairShare
	// WaitRetryAfter means that the target asked for a pause.
	WaitRetryAfter
	// WaitBackoff means that the last attempt failed and the retry is not due yet.
	WaitBackoff
	// WaitNotReady means that this node is not starting jobs for the target at present.
	WaitNotReady
	// WaitPromptCache means that a call waits for the backend that has its prompt, or for room in a backend's prompt cache.
	WaitPromptCache
)

// String returns the name of the reason as operators see it. It is empty for NoWait.
func (r Reason) String() string {
	return enumName(r, "", "rate", "concurrency", "fair_share", "retry_after", "backoff", "not_ready", "prompt_cache")
}
