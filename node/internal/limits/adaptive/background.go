package adaptive

import (
	"cmp"
	"time"
)

const (
	// startupFactor is how much each round of the startup raises the limit.
	startupFactor = 4
	// startupSlowdown is how much slower a round must be to end the startup. It lies midway between a backend that scales in
	// proportion and one that does not scale at all.
	startupSlowdown = 2
)

// startup finds a first limit for background requests. They would fill Initial at once, and a small server needs dozens of responses
// to bring that down. So they start alone, and their limit grows by rounds for as long as responses do not get much slower.
type startup struct {
	limit             int  // 0 means 1
	warm              bool // the first response has arrived, for which the backend may have loaded its model
	least             int  // the least number of responses in a round
	current, previous round
}

// round sums the responses at one limit of the startup.
type round struct{ responses, seconds, work float64 }

// slowdown returns the factor by which the time for a unit of work has grown since an earlier round. It returns 1 unless the
// responses also took longer, because a fixed overhead makes short responses look slow.
func (r round) slowdown(earlier round) float64 {
	if earlier.seconds == 0 || r.seconds/r.responses <= earlier.seconds/earlier.responses {
		return 1
	}
	return max((r.seconds/r.work)/(earlier.seconds/earlier.work), 1)
}

// StartBackground is Start for a request that no client waits for.
func (l *Limit) StartBackground(now time.Time) Ticket {
	l.background++
	t := l.Start(now)
	t.background = l.background
	return t
}

// BackgroundValue returns the number of background requests that may be in flight. It is at most Value.
func (l *Limit) BackgroundValue() int {
	if l.startingUp() {
		return cmp.Or(l.startup.limit, 1)
	}
	return l.Value()
}

// BackgroundFull reports whether a background request must wait.
func (l *Limit) BackgroundFull() bool { return l.background >= l.BackgroundValue() }

// ValueWithSpare is Shared, with one more slot while background requests hold all. A client then need not wait for one of them to
// end. A backend that rejects requests beyond its capacity gets no such slot.
func (l *Limits) ValueWithSpare() int {
	if l.last.rejectedAt > 0 {
		return l.Shared()
	}
	return max(l.Shared(), l.background+1)
}

// startingUp reports whether neither the startup nor a probe has produced a result.
func (l *Limit) startingUp() bool { return l.base == 0 && !l.probed }

// servedInStartup counts the response to a background request that started with the given number of them in flight.
func (l *Limit) servedInStartup(r response, inFlight int) {
	s, limit := &l.startup, l.BackgroundValue()
	if !s.warm || 2*inFlight <= limit || inFlight > limit {
		s.warm = true
		return
	}
	s.current = round{s.current.responses + 1, s.current.seconds + r.took.Seconds(), s.current.work + r.work}
	if s.current.responses < float64(max(limit/2, s.least)) {
		return
	}
	l.restart()
	switch slowdown := s.current.slowdown(s.previous); {
	case slowdown < startupSlowdown && limit < highest:
		s.limit, s.previous, s.current = limit*startupFactor, s.current, round{}
	case !r.sized && s.least == 0: // a few requests of unknown sizes prove nothing, so both rounds are repeated with more
		*s = startup{limit: limit / startupFactor, warm: true, least: minResponses}
	default: // by Little's law, this many requests have the same throughput without the slowdown
		l.base, l.plan = int(float64(limit)/min(slowdown, startupFactor)), plan{careful: true}
	}
}
