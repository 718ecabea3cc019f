// Package healthcheck decides when a backend's health is checked, and what the results mean. It has no clock, lock or goroutine.
package healthcheck

import "time"

const (
	// Timeout is how long a backend may answer neither a check nor a call. It also limits a check.
	Timeout = 10 * time.Second
	// BusyTime is how long a call stays at a silent backend without a health path, whose only worker may be running that call.
	BusyTime = time.Minute

	// interval is the time between the checks of a health path.
	interval = 2 * time.Second
	// Without a health path, a backend is checked once it has answered nothing for quietTime although a call is waiting.
	quietTime = 5 * time.Second
	// limitedInterval replaces interval after a check has met a rate limit.
	limitedInterval = time.Minute
	// maxFailures in a row mark a backend as down.
	maxFailures = 2
)

// Result is the outcome of one check.
type Result uint8

// The results.
const (
	Inconclusive Result = iota // the check has failed within the node
	Passed
	RateLimited // passed, but the checks use up a quota
	Failed      // the response has an error status
	Unreachable // the connection has failed
	TimedOut
)

// OK reports whether the check has passed.
func (r Result) OK() bool { return r == Passed || r == RateLimited }

// Verdict is what the checks say about a backend.
type Verdict uint8

// The verdicts.
const (
	NoFault Verdict = iota
	Failing
	Silent // it has answered nothing for Timeout
)

// State holds the checks of one backend. The zero value is ready.
type State struct {
	running, limited      bool
	startedAt, answeredAt time.Time
	silentSince           time.Time // the start of the first check since the latest answer, or zero
	failures              int
}

// Due reports whether the regular check of a health path is due. A failure is confirmed at once.
func (s *State) Due(now time.Time) bool {
	unconfirmed := s.failures > 0 && s.failures < maxFailures
	wait := interval
	if s.limited {
		wait = limitedInterval
	}
	return !s.running && (unconfirmed || now.Sub(s.startedAt) >= wait)
}

// DueFor reports whether a check is due because a call that was sent at the given time has no answer.
func (s *State) DueFor(sent, now time.Time) bool {
	return s.Due(now) && min(now.Sub(sent), now.Sub(s.answeredAt)) >= quietTime
}

// Start records the start of a check. The caller must call End.
func (s *State) Start(now time.Time) {
	interrupted := now.Sub(s.startedAt) > 2*Timeout
	if s.silentSince.IsZero() || interrupted {
		s.silentSince = now
	}
	s.running, s.startedAt = true, now
}

// Answered records the start of a response to any request.
func (s *State) Answered(now time.Time) { s.answeredAt, s.silentSince = now, time.Time{} }

// End records the result of a check. A timeout is no failure, because a backend that still answers calls is only slow.
func (s *State) End(r Result, now time.Time) Verdict {
	s.running, s.limited = false, r == RateLimited
	if r == Failed || r == Unreachable {
		s.failures++
	} else {
		s.failures = 0
	}
	if r != Unreachable && r != TimedOut {
		s.Answered(now)
	}
	switch {
	case !s.silentSince.IsZero() && now.Sub(s.silentSince) >= Timeout:
		return Silent
	case s.failures >= maxFailures:
		return Failing
	}
	return NoFault
}
