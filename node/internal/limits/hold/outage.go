package hold

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

const (
	// DefaultTime is how long queued work waits for a host that is down if hold_while_down is not set.
	DefaultTime = time.Hour
	// severalJobs is how many different jobs in a row must find a host Unavailable before it is down.
	severalJobs = 3
)

// Default configures the hold of queued work that has the default retries.
type Default struct {
	Limit time.Duration // 0 turns the hold off
	Named bool          // the YAML file names the host, so it need not have responded
}

// Failure is what an attempt says about its host.
type Failure uint8

// The failures.
const (
	Inconclusive Failure = iota
	Unconnected          // no connection, so nothing was sent
	BadHandshake         // like Unconnected, but a URL with the wrong scheme causes it too
	Unavailable          // a proxy's 502, 503 or 504, or a connection that ended without a response; the request may have run
)

// Unsent reports whether the request cannot have reached the host.
func (f Failure) Unsent() bool { return f == Unconnected || f == BadHandshake }

// Work describes a job or a webhook before an attempt.
type Work struct {
	ID         [16]byte
	User, Path uint64
	Order      uint64 // sorts the work by its arrival in the queue
	Tried      bool   // it has had an attempt
	Used       int    // attempts that have counted against its retries
	Spare      int    // attempts that it has left before its last

	FailingSince time.Time // the start of its first attempt; zero if that is unknown, or if it has waited for the host since
	Deadline     time.Time // zero if it has none
}

// Outage is the default hold of one host. It decides when the host is down, and keeps the work that waits for it, as items of type T.
// Unlike a State on its own, it does not limit the host's rate, so that other work and waiting clients pass.
type Outage[T comparable] struct {
	Default
	// Known means that the host has responded to another node or process.
	Known bool

	state  State
	upAt   time.Time  // the start of the latest attempt that has got a response; zero if none has
	jobs   [][16]byte // the first severalJobs that have failed since the last response
	trials trials

	held  map[T]Work
	spare int // the sum of Work.Spare in held
}

// Period is the time for which work waits for a host. It is zero if the host is up.
type Period struct{ Since, Until time.Time }

// Overlap returns how much of the time between from and to is in the period.
func (p Period) Overlap(from, to time.Time) time.Duration {
	return max(earlier(p.Until, to).Sub(ratemath.Later(p.Since, from)), 0)
}

// Holds reports whether work waits for the host.
func (o *Outage[T]) Holds(now time.Time) bool { return o.state.Holds(o.Limit, now) }

// Down reports whether the host is down, even if its hold has expired.
func (o *Outage[T]) Down() bool { return o.state.Active() }

// Period returns the current hold.
func (o *Outage[T]) Period(now time.Time) Period { return o.state.Period(o.Limit, now) }

// Fail records the failure of an attempt that began at started.
func (o *Outage[T]) Fail(w Work, f Failure, started, now time.Time) {
	known := !o.upAt.IsZero() || o.Known || (o.Named || o.Holds(now)) && f != BadHandshake
	if !known || f == Inconclusive {
		return
	}
	ownFault := !w.FailingSince.IsZero() && w.FailingSince.Before(o.upAt) // the host has served other work meanwhile
	if !ownFault && len(o.jobs) < severalJobs && !slices.Contains(o.jobs, w.ID) {
		o.jobs = append(o.jobs, w.ID)
	}
	down := f.Unsent() || len(o.jobs) == severalJobs || o.Holds(now)
	if down && !o.state.Fail(o.Limit, now) {
		return
	}
	o.trials.fail(w, f, started, now)
}

// Recall continues an outage that work has met before a restart or at another node, unless the host has responded to this process.
// f is the failure of its last attempt.
func (o *Outage[T]) Recall(w Work, f Failure, since, now time.Time) {
	if !o.upAt.IsZero() || f == Inconclusive || now.Sub(since) >= o.Limit {
		return
	}
	if !o.state.Active() {
		o.state = State{since: since, failedAt: now}
		o.trials.unsent = f.Unsent()
	}
	o.trials.suspect(w)
}

// Respond records a response that is no Failure, to an attempt that began at started. It ends the outage.
func (o *Outage[T]) Respond(started time.Time) {
	o.upAt = ratemath.Later(o.upAt, started)
	if o.jobs != nil || o.trials.users != nil {
		o.state, o.jobs, o.trials = State{}, nil, trials{}
	}
}

// Wake is State.Wake for a host that is Down. The jobs that have failed still count, because a quiet host gets few.
func (o *Outage[T]) Wake(now time.Time) {
	if o.state.Wake(now); !o.state.Active() {
		o.trials = trials{}
	}
}
