package job

import (
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

// Status is the stage of a job's life cycle.
type Status string

// The job statuses. A job is Queued from its acceptance until it ends, including while an attempt is in flight.
const (
	Queued    Status = "queued"
	Completed Status = "completed"
	Failed    Status = "failed"
)

// Ended reports whether the status is final.
func (s Status) Ended() bool { return s == Completed || s == Failed }

// MaxShownAttempts is the number of attempt records that a job retains: the first attempt and the most recent ones.
const MaxShownAttempts = 50

// Result is the response to the attempt that ended the job.
type Result struct {
	Status      int    `cbor:"1,keyasint"`
	ContentType string `cbor:"2,keyasint,omitempty"`
	Body        []byte `cbor:"3,keyasint,omitempty"` // the retained part of the body
	Truncated   bool   `cbor:"4,keyasint,omitempty"` // Body is not the whole body
	// Partial is set if the body exceeded the node's read limit, so the complete body is not stored anywhere.
	Partial bool `cbor:"5,keyasint,omitempty"`
	// Length is the size of the complete body in bytes if Truncated is set, or 0 if unknown. Readers use it to reserve memory.
	Length int64 `cbor:"6,keyasint,omitempty"`
	// Headers are the response's headers.
	Headers ResponseHeaders `cbor:"7,keyasint,omitempty"`
	// Rest names the records that hold what follows Body, if the job is a line of a batch. For other jobs it is empty or
	// RestInPayload.
	Rest string `cbor:"8,keyasint,omitempty"`
}

// RestInPayload is the Rest of a result whose whole body stays in the job's payload until the job expires.
const RestInPayload = "payload"

// KeptWhole reports whether the whole body was stored for readers. It may have been cut since. r may be nil.
func (r *Result) KeptWhole() bool { return r != nil && r.Rest == RestInPayload }

// State is the mutable part of a job. The zero State is that of a newly accepted job.
//
// States only move forward. Each transition names the attempt that it applies to. If a later attempt has begun or the job has
// ended, the transition returns the state unchanged and ok == false.
type State struct {
	Status   Status    `cbor:"1,keyasint"`           // empty means Queued
	Tried    int       `cbor:"2,keyasint,omitempty"` // attempts begun so far
	Crashes  int       `cbor:"3,keyasint,omitempty"` // attempts interrupted by a node crash
	Attempts []Attempt `cbor:"4,keyasint,omitempty"` // finished attempts, in order; see MaxShownAttempts
	// Order is the job's sequence number in its tenant queue while it is queued or in flight. It is 0 while DueAt is set.
	Order Order `cbor:"5,keyasint,omitempty"`
	// DueAt is when the next attempt is due, in Unix ms. It is 0 unless the job is waiting for a retry or is delayed.
	DueAt   int64   `cbor:"6,keyasint,omitempty"`
	EndedAt int64   `cbor:"7,keyasint,omitempty"` // Unix ms; 0 until the job ends
	Reason  string  `cbor:"8,keyasint,omitempty"` // why the job failed
	Result  *Result `cbor:"9,keyasint,omitempty"` // nil if no attempt got a response
	// ExpiresAt is when the retention of the finished job ends, in Unix ms. It is 0 until the job ends. The store extends it
	// if the job's webhook fails or is rejected.
	ExpiresAt int64 `cbor:"10,keyasint,omitempty"`
	// HistoryFrom is when the minimum retention ends, in Unix ms, or 0 if that is ExpiresAt. The node may then delete the
	// job for room.
	HistoryFrom int64 `cbor:"16,keyasint,omitempty"`
	// KeyUntil is the end of KeyHeldForRepeats, in Unix ms, or 0.
	KeyUntil int64 `cbor:"17,keyasint,omitempty"`
	// KeyLapsed is set by a redelivery after the minimum retention, which does not renew the idempotency key.
	KeyLapsed bool `cbor:"18,keyasint,omitempty"`
	// Direct is set if the first attempt was a direct one. That attempt does not count against Request.MaxRetries.
	Direct bool `cbor:"11,keyasint,omitempty"`
	// ThrottledAt is when ThrottleGrace began, in Unix ms; 0 if it has not.
	ThrottledAt int64 `cbor:"12,keyasint,omitempty"`
	// Uncharged is the number of attempts that were throttled within ThrottleGrace, or held because the target was down.
	Uncharged int `cbor:"13,keyasint,omitempty"`
	// Committed is set once the client of a direct-only job has received the start of a response. The job is then never discarded.
	Committed bool `cbor:"14,keyasint,omitempty"`
	// WaitReason is the main reason of the last wait of a job that has ended in its queue.
	WaitReason waitreason.Reason `cbor:"23,keyasint,omitempty"`
	// RedrivenAs is the ID of the latest job that reruns this finished job, or zero.
	RedrivenAs ID `cbor:"15,keyasint,omitzero"`
	// Progress is the encoded progress of the batch whose record the job is.
	Progress []byte `cbor:"20,keyasint,omitempty"`
}

// Phase returns the status, Queued for the zero State.
func (s State) Phase() Status {
	if s.Status == "" {
		return Queued
	}
	return s.Status
}

// Begin starts attempt n, which must directly follow the previous attempt.
func (s State) Begin(n int) (_ State, ok bool) {
	if s.Phase().Ended() || n != s.Tried+1 {
		return s, false
	}
	s.Tried, s.DueAt = n, 0
	return s, true
}

// Retry records the failed attempt a and schedules the next attempt for due, in Unix ms.
func (s State) Retry(a Attempt, due int64) (_ State, ok bool) {
	if s.Phase().Ended() || a.Number != s.Tried {
		return s, false
	}
	s = s.record(a)
	s.Order, s.DueAt = 0, due
	return s, true
}

// End describes how a job ended.
type End struct {
	Status Status
	At     int64    // Unix ms
	Keep   int64    // retention of the finished job, in ms
	Reason string   // why the job failed; empty on success
	Last   *Attempt // the attempt that ended the job; nil if none did, as when the deadline passed
	Result *Result  // nil if there was no response
}

// Finish ends the job.
func (s State) Finish(e End) (_ State, ok bool) {
	if s.Phase().Ended() || (e.Last != nil && e.Last.Number != s.Tried) {
		return s, false
	}
	if e.Last != nil {
		s = s.record(*e.Last)
	}
	s.Status, s.EndedAt, s.Reason, s.Result = e.Status, e.At, e.Reason, e.Result
	s.Order, s.DueAt, s.ExpiresAt = 0, 0, e.At+e.Keep
	return s, true
}

// Late records a response that arrived too late to affect the job. If the attempt is already recorded, for example as timed out,
// Late keeps that record and adds the response's status to it.
func (s State) Late(a Attempt) State {
	a.Late = true
	at, found := s.find(a.Number)
	if !found {
		return s.record(a)
	}
	s.Attempts = slices.Clone(s.Attempts)
	s.Attempts[at].Status, s.Attempts[at].Late = a.Status, true
	return s
}

// Interrupt records attempt a as interrupted by a node crash.
func (s State) Interrupt(a Attempt) State {
	a.Error = CrashedWorker
	a.MaybeExecuted = true
	s.Tried = max(s.Tried, a.Number)
	s.Crashes++
	return s.record(a)
}

// record returns s with a inserted into Attempts in order. It copies the slice, which other copies of s share.
func (s State) record(a Attempt) State {
	at, found := s.find(a.Number)
	if found {
		return s
	}
	list := make([]Attempt, 0, len(s.Attempts)+1)
	list = append(append(append(list, s.Attempts[:at]...), a), s.Attempts[at:]...)
	if len(list) > MaxShownAttempts {
		list = slices.Delete(list, 1, 2)
	}
	s.Attempts = list
	return s
}

// Open reports whether the latest attempt has begun and has no recorded outcome yet.
func (s State) Open() bool {
	n := len(s.Attempts)
	return s.Tried > 0 && (n == 0 || s.Attempts[n-1].Number < s.Tried)
}

// Recorded reports whether Attempts contains attempt n.
func (s State) Recorded(n int) bool {
	_, found := s.find(n)
	return found
}

// find returns the index of attempt n in Attempts, or the index at which to insert it.
func (s State) find(n int) (at int, found bool) {
	return slices.BinarySearchFunc(s.Attempts, n, func(a Attempt, n int) int { return a.Number - n })
}
