package queue

import "time"

// UsualTimeLeft returns how much longer the target usually works on a plain call of this kind. If none has succeeded yet, it returns as
// long as the call has run.
func (t *Turn) UsualTimeLeft() time.Duration {
	c, took := t.place.plain, time.Since(t.slot.Started())
	if c == nil {
		return 0
	}
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	if cost := target.plain.kinds.Of(&c.url).Cost(); cost > 0 {
		return max(cost-took, 0)
	}
	return took
}
