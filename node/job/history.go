package job

import (
	"cmp"
	"time"
)

// History says how long finished jobs stay while there is room. The time beyond a job's minimum retention is its history.
// A zero field adds nothing to the minimum.
type History struct {
	Completed, Failed time.Duration
	// Key is how long after its acceptance a job that got a 2xx makes a repeat of its payload a duplicate.
	Key time.Duration
}

// Extend returns the state of a job that has just ended, with its history.
func (h History) Extend(j *Job, s State) State {
	if !j.mayHaveHistory(s) {
		return s
	}
	keep := h.Completed
	if s.Status == Failed {
		keep = h.Failed
	}
	if h.Key > 0 && j.keepsKeyForRepeats(s) {
		s.KeyUntil = cmp.Or(j.Inherited.From, j.CreatedAt) + h.Key.Milliseconds()
	}
	s.KeyUntil = max(s.KeyUntil, j.Inherited.Until)
	return s.keptUntil(s.ExpiresAt, s.EndedAt+keep.Milliseconds())
}

// keepsKeyForRepeats is false for a model call whose response cannot be replayed. A repeat would only get an error.
func (j *Job) keepsKeyForRepeats(s State) bool {
	r := &j.Request
	if !s.Succeeded() || r.Scope != ScopeUser || !j.HasKey() {
		return false
	}
	return !r.Relayed || r.Call.IsPlain() || s.Result.KeptWhole() || !s.Result.Truncated && !s.Result.Partial
}

// AfterFailedWebhook returns the state of a job whose webhook has failed or was rejected at the given time, in Unix ms.
// From then on, the job stays as long as a failed one, whose minimum retention is given.
func (h History) AfterFailedWebhook(j *Job, s State, at int64, minimum time.Duration) State {
	until := s.ExpiresAt
	if j.mayHaveHistory(s) {
		until = max(until, at+h.Failed.Milliseconds())
	}
	return s.keptUntil(max(s.MinExpiry(), at+minimum.Milliseconds()), until)
}

// mayHaveHistory is false for a call without an idempotency key, and for the jobs that the node itself has created.
func (j *Job) mayHaveHistory(s State) bool {
	return !j.Request.Attached && j.InLedger(s)
}

// RetainedUntil returns the state of an ended job whose minimum retention lasts at least until a time, in Unix ms.
func (s State) RetainedUntil(at int64) State { return s.keptUntil(max(s.MinExpiry(), at), s.ExpiresAt) }

func (s State) keptUntil(minimum, until int64) State {
	s.ExpiresAt = max(minimum, until)
	s.HistoryFrom = 0
	if until > minimum {
		s.HistoryFrom = minimum
	}
	return s
}

// MinExpiry returns when the minimum retention of an ended job ends, in Unix ms.
func (s State) MinExpiry() int64 { return cmp.Or(s.HistoryFrom, s.ExpiresAt) }

// WithRetentionOf returns s with the times until which other is kept and holds its idempotency key. It
// never lowers KeyUntil.
func (s State) WithRetentionOf(other State) State {
	s.ExpiresAt = other.ExpiresAt
	s.HistoryFrom = other.HistoryFrom
	s.KeyUntil = max(s.KeyUntil, other.KeyUntil)
	s.KeyLapsed = other.KeyLapsed
	return s
}

// Succeeded reports whether a 2xx response has ended the job, even if its result was lost.
func (s State) Succeeded() bool {
	return (s.Status == Completed || s.Reason == ReasonResultLost) && s.ResponseStatus()/100 == 2
}

// LatestStatus returns the response status of the latest attempt that has ended, or 0 if there is none.
func (s State) LatestStatus() int {
	if len(s.Attempts) == 0 {
		return s.ResponseStatus() // the job may have ended with the result of its duplicate
	}
	return s.Attempts[len(s.Attempts)-1].Status
}

// KeyHold says which requests with a job's idempotency key are duplicates of that job.
type KeyHold uint8

// The holds, from the strongest to none.
const (
	KeyHeld           KeyHold = iota // every request is a duplicate
	KeyHeldForRepeats                // only the same job is; see Request.Fingerprint
	KeyFree                          // none is
)

// KeyHold returns how the job holds its idempotency key at the given time, in Unix ms. It does not read s.Job.
func (s Snapshot) KeyHold(now int64) KeyHold {
	switch state := &s.State; {
	case !state.Status.Ended(), !state.KeyLapsed && (s.Webhook.State == WebhookPending || now < state.MinExpiry()):
		return KeyHeld
	case now < state.KeyUntil:
		return KeyHeldForRepeats
	default:
		return KeyFree
	}
}
