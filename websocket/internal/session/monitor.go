package session

import (
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/stack"
	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
)

// monitor is the lock of a session, with its condition variable and its goroutines. It is never held during I/O.
// The caller of each method holds it, except for Init and Lock.
type monitor struct {
	sync.Mutex
	changed    sync.Cond
	goroutines int
	afterStep  func()
	onFinish   func()
}

// Init prepares the monitor, which calls afterStep after each step of a worker.
func (m *monitor) Init(afterStep func()) {
	m.changed.L = &m.Mutex
	m.afterStep = afterStep
}

// OnFinish sets the function that the last goroutine calls, without the monitor.
func (m *monitor) OnFinish(f func()) { m.onFinish = f }

// Broadcast wakes the goroutines that wait, after a queue has shrunk or the state has changed.
func (m *monitor) Broadcast() { m.changed.Broadcast() }

// Spawn runs f in a goroutine that the session waits for. f starts without the monitor.
func (m *monitor) Spawn(f func()) {
	m.goroutines++
	go func() {
		f()
		m.Lock()
		m.goroutines--
		last := m.goroutines == 0
		m.Unlock()
		if last {
			m.onFinish()
		}
	}()
}

// StartWorker starts a worker that is not running, unless the session has finished. The worker calls step with the monitor held
// until it returns false.
func (m *monitor) StartWorker(running *bool, step func() bool) {
	if m.goroutines == 0 {
		return
	}
	*running = true
	m.Spawn(func() {
		stack.Grow()
		m.Lock()
		defer m.Unlock()
		for more := true; more; {
			more = step()
			m.afterStep()
			m.Broadcast()
		}
		*running = false
	})
}

// Unlocked runs f, which does I/O, with the monitor released.
func (m *monitor) Unlocked(f func()) {
	m.Unlock()
	defer m.Lock()
	f()
}

// Await blocks until ready returns true.
func (m *monitor) Await(ready func() bool) {
	for !ready() {
		m.changed.Wait()
	}
}

// AwaitFor is Await for at most timeout. It reports whether ready returned true.
func (m *monitor) AwaitFor(timeout time.Duration, ready func() bool) bool {
	expired := false
	timer := time.AfterFunc(timeout, func() {
		m.Lock()
		defer m.Unlock()
		expired = true
		m.Broadcast()
	})
	defer timer.Stop()
	for {
		ok := ready()
		if ok || expired {
			return ok
		}
		m.changed.Wait()
	}
}

// Pause blocks the reader of conn while full returns true.
func (m *monitor) Pause(conn *socket.Conn, full func() bool) {
	conn.SetPaused(true)
	defer conn.SetPaused(false)
	for full() {
		m.changed.Wait()
	}
}
