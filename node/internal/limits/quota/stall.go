package quota

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// An owner whose attempts have all been rejected for this long is stalled: waiting no longer helps.
const (
	// shortPatience applies without evidence of a rate limit. It lets a call's first retries pass, which are due after about 0.5,
	// 1.5 and 3.5 s. With it, the SDK workload unknown-429 gets its error after 9.2 s, and after 1.4 s without a node.
	shortPatience = 6 * time.Second
	// longPatience outlasts a window of one minute, as TestViaOutlastsAWindowThatStatesNoWait in systemtest/models requires.
	longPatience = 70 * time.Second
)

// Kind is what has happened to an attempt.
type Kind uint8

// An attempt is Sent, may be Streaming, and ends with one of the other kinds.
const (
	Sent      Kind = iota
	Streaming      // the target has accepted it, and the response goes on
	Accepted       // it has ended with a response that the client gets
	Rejected       // it was rejected or failed to connect, and the node will retry it
	Ended          // it has ended in any other way, or as a stream
)

// Event is a step of an attempt for which a route's client waits. Other attempts do not count towards a stall.
type Event struct {
	Kind   Kind
	SentAt time.Time

	// The following fields are set only for Rejected.
	RetryAt time.Time
	// AboutRate and HasLimits report whether the response's message and its headers are those of a rate limit.
	AboutRate, HasLimits bool
}

// Prospect says whether waiting can still help a call that the target has rejected.
type Prospect struct {
	// Stalled means that it cannot. The node then sends each call once, and passes its rejection on.
	Stalled bool
	// AcceptedAt is when the target last accepted a call. It tells a call whether the target rejects only that one.
	AcceptedAt time.Time
}

// Prospect returns whether waiting can still help.
func (s *State) Prospect() Prospect { return s.stall.Prospect }

// Observe records an event. A stalled owner ends its pause after each attempt, so that every call gets the target's own response
// without delay. Observe reports whether it has done so.
func (s *State) Observe(e Event, now time.Time) (resumed bool) {
	c := &s.stall
	switch e.Kind {
	case Sent:
		c.inFlight++
		return false
	case Streaming:
		c.accepted(e, now)
		return false
	case Accepted:
		c.inFlight--
		c.accepted(e, now)
	case Rejected:
		c.inFlight--
		c.rejected(e, now)
	case Ended:
		c.inFlight--
	}
	if c.Stalled {
		s.Resume()
	}
	return c.Stalled
}

// stallClock measures how long the target has rejected every attempt.
type stallClock struct {
	Prospect
	inFlight      int
	rejectedSince time.Time // zero if the latest attempt was accepted
	retryAt       time.Time // of the latest rejected attempt
}

func (c *stallClock) accepted(e Event, now time.Time) {
	c.AcceptedAt = now
	if !e.SentAt.Before(c.rejectedSince) {
		c.rejectedSince, c.Stalled = time.Time{}, false
	}
}

func (c *stallClock) rejected(e Event, now time.Time) {
	if c.rejectedSince.IsZero() || now.Sub(c.retryAt) > longPatience {
		c.rejectedSince, c.Stalled = now, false
	}
	c.retryAt = e.RetryAt

	patience, since := shortPatience, c.rejectedSince
	hasJustWorked := c.AcceptedAt.After(since.Add(-longPatience))
	if e.AboutRate && (e.HasLimits || hasJustWorked || c.inFlight > 0) {
		patience = longPatience
		since = ratemath.Later(since, c.AcceptedAt) // a long call may have held a limit on concurrency until then
	}
	if e.SentAt.Sub(since) >= patience {
		c.Stalled = true
	}
}

// expired reports whether the clock can no longer affect a call.
func (c *stallClock) expired(now time.Time) bool {
	return c.inFlight == 0 && now.Sub(ratemath.Later(c.retryAt, c.AcceptedAt)) > longPatience
}
