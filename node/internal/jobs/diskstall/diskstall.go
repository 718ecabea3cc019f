// Package diskstall distinguishes a disk that has stopped from a busy disk and from a process that gets no CPU time.
package diskstall

import "time"

const (
	// Interval is the time between two observations.
	Interval = time.Second
	// MinLimit is the shortest time after which a disk counts as stalled.
	MinLimit = 5 * time.Second
)

// Detector reports a stall once a single operation has outlasted Limit. A busy disk completes its operations, however many wait.
// The Detector counts observations instead of time, so a period in which the process did not run counts as one Interval.
type Detector struct {
	Limit time.Duration

	since   time.Time     // the first observation of the oldest operation
	watched time.Duration // Interval times its later observations
}

// Observe takes the age of the oldest operation in progress, or 0, and reports whether the disk has stalled.
func (d *Detector) Observe(age time.Duration, now time.Time) bool {
	if age < now.Sub(d.since) {
		d.since, d.watched = now, 0
	} else {
		d.watched += Interval
	}
	return d.watched >= max(d.Limit, MinLimit)
}
