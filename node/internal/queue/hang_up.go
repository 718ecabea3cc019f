package queue

import "time"

// HangUp records that the client of a plain call has left while a backend has it. It reports whether the call is a trial, whose hang-up
// the caller must withhold for up to abandoned.MaxTime. A long poll never is.
func (t *Turn) HangUp(mayWithhold bool) (trial bool) {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	c := t.place.plain
	if c == nil || t.released || c.atLimit.Exempt() {
		return false
	}
	c.hangUp = target.plain.abandoned.HangUp(target.plain.kinds.Of(&c.atLimit.URL), t.slot.Started(), mayWithhold, time.Now())
	target.plain.kept.hungUp(c, time.Since(t.slot.Started()), time.Now())
	return c.hangUp.Trial
}

// UsualTimeLeft returns how much longer the target may work on a plain call whose connection it has closed after HangUp. The caller must
// ask again after that time, until it is 0.
func (t *Turn) UsualTimeLeft() time.Duration {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	if c := t.place.plain; c != nil && c.hangUp != nil {
		return target.plain.abandoned.TimeLeft(c.hangUp, time.Now())
	}
	return 0
}
