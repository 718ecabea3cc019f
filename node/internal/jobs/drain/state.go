package drain

import "time"

// State is a node's state in drain mode.
type State string

// The states of a node.
const (
	Active     State = "active"     // has work, or had work recently
	Draining   State = "draining"   // idle, and will be released if it stays idle
	Unassigned State = "unassigned" // released and free for the next tenant
)

// activity is a sample of the node's workload.
type activity struct {
	unfinished int    // jobs and deliveries
	ended      uint64 // jobs finished since the process started
}

// machine is the drain state machine. It is immutable: its methods return the next value.
type machine struct {
	// quiet and timer are Config.Quiet and Config.Timer.
	quiet, timer time.Duration

	state State
	ended uint64
	// busy is the time of the last sample with work, or of the first sample. idle is when the state became Draining.
	busy, idle time.Time
}

// worked reports whether the node has work or had any since the last sample. A job that started and finished between two samples
// shows in the count of finished jobs.
func (m machine) worked(w activity) bool { return w.unfinished > 0 || w.ended != m.ended }

// observe applies a sample and reports whether the node is due for release.
func (m machine) observe(now time.Time, w activity) (_ machine, due bool) {
	if m.worked(w) {
		m.state, m.busy, m.ended = Active, now, w.ended
		return m, false
	}
	if m.busy.IsZero() {
		m.busy = now
	}
	if m.state == Active && now.Sub(m.busy) >= m.quiet {
		m.state, m.idle = Draining, now
	}
	return m, m.state == Draining && now.Sub(m.idle) >= m.timer
}

// released returns the state after the ledger has been flushed and its jobs deleted.
func (m machine) released() machine {
	if m.state == Draining {
		m.state = Unassigned
	}
	return m
}
