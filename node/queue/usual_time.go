package queue

import "time"

// maxGuessedTime bounds the guess for a call of an unknown kind.
const maxGuessedTime = 10 * time.Second

// UsualTimeLeft returns how much longer the target usually works on a plain call of this kind. If none has succeeded yet, it guesses as
// long again as the call has run.
func (t *Turn) UsualTimeLeft() time.Duration {
	target, took := t.place.tenantQueue.target, time.Since(t.slot.Started())
	target.mu.Lock()
	defer target.mu.Unlock()
	if c := t.place.plain; c != nil {
		if cost := target.plain.kinds.Of(&c.atLimit.URL).Cost(); cost > 0 {
			return max(cost-took, 0)
		}
	}
	return min(took, maxGuessedTime)
}
