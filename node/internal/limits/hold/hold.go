// Package hold implements hold_while_down: how long work waits for a target that is down, and at which rate it is sent during
// and after the outage. An Outage holds queued jobs and webhooks. A State slows a whole target that accepts no connections, so that
// waiting clients are held too. The package has no clock, lock or goroutine.
package hold

import "time"

const (
	// probeRPS is the rate at which requests test a target that is down.
	probeRPS = 0.5
	// rampStep is what each response adds to the rate after an outage. The rate of fast calls then more than doubles each second.
	rampStep = 1
	// minQuiet is the time without a failure after which new work gets a new hold. It outlasts an SDK's delay before its retry.
	minQuiet = 15 * time.Second

	// RestartTime is how long work waits for a site's backend if hold_while_down is not set.
	RestartTime = 30 * time.Second
	// restartRPS replaces probeRPS during that time, because visitors wait.
	restartRPS = 10
)

// State is the outage of one target. The zero State is that of a target that is up.
type State struct {
	since    time.Time // the first failure of the outage; zero while the target is up
	failedAt time.Time // the latest failure
	rps      float64   // 0 if the outage limits nothing
	restart  bool      // the outage ends without a ramp
}

// Holds reports whether the target is down and has been so for less than limit.
func (s *State) Holds(limit time.Duration, now time.Time) bool {
	return !s.since.IsZero() && now.Sub(s.since) < limit
}

// Period returns the current hold.
func (s *State) Period(limit time.Duration, now time.Time) Period {
	if !s.Holds(limit, now) {
		return Period{}
	}
	return Period{Since: s.since, Until: s.since.Add(limit)}
}

// Active reports whether the target is down, or its rate is still limited after an outage.
func (s *State) Active() bool { return s.rps > 0 || !s.since.IsZero() }

// Fail records an attempt that found the target down, and reports whether its work is held.
func (s *State) Fail(limit time.Duration, now time.Time) (held bool) {
	if limit <= 0 {
		*s = State{}
		return false
	}
	if s.since.IsZero() {
		s.since = now
	}
	s.failedAt, s.rps = now, 0
	held = s.Holds(limit, now)
	if held {
		s.rps = probeRPS
	}
	return held
}

// FailRestart is Fail for a target that has worked, and is probably being deployed. Its first response releases all work.
func (s *State) FailRestart(now time.Time) (held bool) {
	held = s.Fail(RestartTime, now)
	if held {
		s.rps, s.restart = restartRPS, true
	}
	return held
}

// Respond records a response, which ends the outage and raises the rate.
func (s *State) Respond() {
	if s.restart {
		*s = State{}
	}
	s.since = time.Time{}
	if s.rps > 0 {
		s.rps += rampStep
	}
}

// Wake is called when work arrives at a target that had none. A target that is scaled to zero may be down for hours, so an outage
// that no work has waited for is forgotten.
func (s *State) Wake(now time.Time) {
	if s.since.IsZero() || now.Sub(s.failedAt) >= minQuiet {
		*s = State{}
	}
}

// Limit returns rps, capped by the rate that the outage allows.
func (s *State) Limit(rps float64) float64 {
	if s.rps == 0 {
		return rps
	}
	return min(rps, s.rps)
}
