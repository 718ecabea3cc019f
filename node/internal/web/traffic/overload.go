package traffic

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

const (
	// CheckInterval is the time between two calls of Check.
	CheckInterval = 5 * time.Second
	// An overload starts when startCount of the requests in overloadSpan are troubled, and startShare of them. It ends below endShare.
	overloadSpan, startCount, startShare, endShare = 30 * time.Second, 10, 0.1, 0.02
)

type overload struct {
	watched bool      // a call of Check is due
	since   time.Time // zero unless the route is overloaded
	before  int64     // the clients that had given up before it

	endedAt, troubledAt time.Time // of the latest request, and of the latest troubled one
}

// note records the end of a request, and reports whether the caller must start to call Check.
func (o *overload) note(c *trafficwire.Counts, now time.Time) (watch bool) {
	if o.endedAt = now; troubled(c) > 0 {
		watch, o.watched, o.troubledAt = !o.watched, true, now
	}
	return watch
}

// Recovered reports whether a route without waiting requests has had no trouble for CheckInterval. Check takes far longer to end an
// overload, so that bursts do not fill the log. A backend that has requests must have finished one, or it may have stalled.
func (r *Recorder) Recovered(inFlight int, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	o := &r.overload
	return now.Sub(o.troubledAt) >= CheckInterval && (inFlight == 0 || now.Sub(o.endedAt) < CheckInterval)
}

// troubled counts the requests that were delayed, were rejected or have given up.
func troubled(c *trafficwire.Counts) int64 { return c.Delayed + c.Rejected + c.GaveUp }

// Change is the start or the end of an overload. The zero Change is neither.
type Change struct {
	Started, Ended bool
	// Duration and GaveUp describe the whole of an overload that has ended.
	Duration time.Duration
	GaveUp   int64
}

// Check decides whether the route is overloaded. If again is set, the caller must call it again after CheckInterval.
func (r *Recorder) Check(now time.Time) (change Change, again bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lately trafficwire.Counts
	for _, in := range r.recent(overloadSpan, now) {
		lately.Add(&in.all)
	}
	o, count := &r.overload, troubled(&lately)
	switch share := float64(count) / float64(max(lately.Requests, 1)); {
	case o.since.IsZero() && count >= startCount && share >= startShare:
		change.Started, o.since, o.before = true, now, r.lifetime.GaveUp-lately.GaveUp
	case !o.since.IsZero() && share < endShare:
		change, o.since = Change{Ended: true, Duration: now.Sub(o.since), GaveUp: r.lifetime.GaveUp - o.before}, time.Time{}
	}
	o.watched = count > 0
	return change, o.watched
}
