package handoff

import (
	"sync"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Holds is the set of jobs that the node is working on although the store shows them as waiting: a webhook is being sent, or a
// stream may still confirm the result. A Giver does not hand off these jobs, because two nodes would then deliver them.
//
// Holds is safe for concurrent use. A nil *Holds does nothing, which suits a node that never hands off jobs.
type Holds struct {
	mu     sync.Mutex // guards the fields below, so that no Enter succeeds after Close
	closed bool
	held   map[job.ID]int // reference counts
}

// NewHolds returns an empty set.
func NewHolds() *Holds { return &Holds{held: make(map[job.ID]int)} }

// Enter holds a job and returns true, unless Close has been called. If it returns false, the caller must not start work on the job,
// which may be handed off.
func (h *Holds) Enter(id job.ID) bool {
	if h == nil {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.held[id]++
	return true
}

// Hold holds a job even after Close. Call it before the store shows the job as waiting.
func (h *Holds) Hold(id job.ID) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.held[id]++
}

// Free releases one Enter or Hold.
func (h *Holds) Free(id job.ID) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.held[id]--; h.held[id] == 0 {
		delete(h.held, id)
	}
}

// Close makes all later calls to Enter fail. Call it before the first Drain.
func (h *Holds) Close() {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
}

// has reports whether a job is held.
func (h *Holds) has(id job.ID) bool {
	if h == nil {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.held[id] > 0
}
