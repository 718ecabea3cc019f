// Package hold implements hold_while_down: how long work waits for a target that is down, and at which rate it is sent during
// and after the outage. An Outage holds queued jobs and webhooks. A State slows a whole target that accepts no connections, so that
// waiting clients are held too. The package has no clock, lock or goroutine.
//
// # What is an outage
//
// One job that gets a 500 is probably a bad job, but ten different ones in a row probably mean a broken host. An Outage
// therefore looks at the kind of failure, and at how many jobs meet it:
//
//   - The node could not connect (DNS, TCP or TLS). One failure is an outage, and uses no retry.
//   - A proxy had no server behind it: 503, Cloudflare's 521, 522, 523, 525, 526 or 530, or a 502 or a closed
//     connection within 6 s. Three different jobs in a row are an outage. The failure uses no retry.
//   - A proxy stopped waiting, or the server asked for a retry: 504, 524, a later 502 or closed connection, or another
//     temporary failure with Retry-After. Three different jobs in a row are an outage. A route's calls need ten,
//     unless they get Retry-After. The failure uses a retry.
//   - The server failed the request: 500, 520 or a timeout. Ten different jobs in a row are an outage. The failure uses
//     a retry.
//
// Any other response shows that the host is up. An error such as a 400 does so only for a job that has met the outage,
// or after a failure to connect, because a server may reject an invalid request before it needs what is down. A
// response that require_2xx rejects neither starts nor ends a hold.
//
// Each URL path is judged too. Paths that differ only in an ID, such as /orders/17 and /orders/18, count as one. In a
// cluster, each node judges by its own jobs.
//
// # Which work is held
//
// Work is held only if it has 4 retries or more (10 for a webhook), and its host is in the YAML file or has responded to
// any node (package knownhosts). After a failure of TLS, the host must have responded. Each failure of other work uses
// a retry. Held work pays for an otherwise free failure in three cases:
//
//   - It keeps failing while other jobs succeed at the same path, so it is at fault.
//   - It sets its own number of retries, which then caps the attempts that connect.
//   - The response is throttled, as a 503 with Retry-After is, and so has its own rules for retries. It still counts
//     toward an outage.
//
// A new job is tried once before it is held, because the earlier jobs may have been at fault. Only after ten jobs in a
// row could not connect are new ones held untried. One or two jobs that reach only a proxy prove no outage. They
// are held for ten minutes, unless they have 14 retries for that failure. A job leaves the hold 20 s before its
// deadline, to use its remaining retries. The time of a hold keeps running through a restart.
//
// A job with 14 retries waits for its whole backoff after each attempt that uses one, so a hold only adds patience.
//
// # Trials
//
// One trial runs at a time. If many jobs wait and trials use no retry, they are at most 15 s apart. If only a few wait
// and a proxy responds with errors, each job's next trial follows its backoff.
//
// Trials that use a retry are spread over the hold, at most five minutes apart, and skip jobs that have only one retry
// left. If all held jobs are down to their last, one of them is sent every five minutes, and may fail.
//
// Bad jobs that are the only ones for their path look like an outage. With 4 retries, three that always get 504 fail
// after 20 to 30 minutes, and ten that get 500 after 40 to 60.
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
