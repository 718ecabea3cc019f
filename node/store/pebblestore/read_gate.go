package pebblestore

import (
	"sync/atomic"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// readGate counts active readers and rejects new ones once it is closed. Unlike a read lock, it never blocks a reader. A reader
// can therefore enter a second time while another goroutine is closing the gate.
type readGate struct {
	// state is the number of active readers, plus gateClosed once the gate is closed.
	state     atomic.Int64
	exited    chan struct{} // capacity 1; signals that a reader left the closed gate
	leaveFunc func()        // the method value of leave, cached to avoid an allocation per read
}

const gateClosed = 1 << 62

func newReadGate() *readGate {
	g := &readGate{exited: make(chan struct{}, 1)}
	g.leaveFunc = g.leave
	return g
}

// enter reports whether the gate is open. If so, the caller must call leave.
func (g *readGate) enter() bool {
	if g.state.Add(1) < gateClosed {
		return true
	}
	g.leave()
	return false
}

func (g *readGate) leave() {
	if g.state.Add(-1) >= gateClosed {
		chans.Notify(g.exited)
	}
}

// close closes the gate and waits for all readers to leave. It must be called only once.
func (g *readGate) close() {
	for n := g.state.Add(gateClosed); n != gateClosed; n = g.state.Load() {
		<-g.exited
	}
}
