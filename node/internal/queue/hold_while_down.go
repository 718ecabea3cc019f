package queue

import "time"

// HeldWhileDown reports whether an attempt from the queue found its target down within pace.Settings.HoldWhileDown. The Runner may
// call it after Release.
func (t *Turn) HeldWhileDown() bool { return t.heldWhileDown && t.runner == nil }

// Holding reports whether a target's jobs wait because it is down.
func (q *Queue) Holding(name string) bool {
	t := q.find(name)
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pace.Budget().Holding(time.Now())
}
