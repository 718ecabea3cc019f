// Package patience estimates how long the clients of a queue wait before they give up.
//
// Under overload, first in, first out starts each call just before its client's timeout, so the backend works for nobody. While clients
// give up, a queue therefore serves its newest call first. A call that has outlasted them has a patient client, and keeps its position.
//
// The package has no clock, goroutine or lock.
package patience

import "time"

const (
	// minHangUps keeps an occasional cancellation from changing a queue's order.
	minHangUps = 3
	// minMemory is how long a hang-up counts. It counts longer if its call was older than this.
	minMemory = 10 * time.Second
)

// Estimate follows the hang-ups of one queue. The zero Estimate has seen none.
type Estimate struct {
	hangUps int       // since the last expiry
	expiry  time.Time // of all hang-ups
	// current and previous are the ages of the oldest abandoned calls of two periods, so that an outlier expires during a long overload.
	current, previous time.Duration
	periodEnd         time.Time
}

// Record counts a call whose client has given up after the given time.
func (e *Estimate) Record(age time.Duration, now time.Time) {
	if now.After(e.expiry) {
		*e = Estimate{}
	}
	e.hangUps++
	e.expiry = now.Add(max(minMemory, age))
	if now.After(e.periodEnd) {
		e.previous, e.current, e.periodEnd = e.current, 0, e.expiry
	}
	e.current = max(e.current, age)
}

// Limit returns the age at which a call has outlasted the abandoned ones. It returns 0 if clients are not giving up, or if e is nil.
func (e *Estimate) Limit(now time.Time) time.Duration {
	if e == nil || e.hangUps < minHangUps || now.After(e.expiry) {
		return 0
	}
	longest := max(e.current, e.previous)
	return longest + longest/10
}
