// Package hangup passes the hang-up of a web request's client on to the backend, so that the backend can cancel its work.
//
// Many backends work on regardless, so the request keeps its slot until the backend responds or the route's timeout
// ends. If such abandoned requests fill the whole limit, the node lets one extra request through at a time, so that
// other users are still served.
//
// Node.js and nginx react by closing the connection, although the work goes on. The request then counts for as long as
// similar requests usually take. To learn that time, the node now and then keeps one hang-up from the backend. It never
// does so with MCP calls, event streams or long polls.
package hangup

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
)

var (
	// ErrPassed is the error of a request that has failed after its hang-up was passed on. It says nothing about the backend.
	ErrPassed = errors.New("the client has hung up")
	// ErrUnanswered is an ErrPassed without a response. The backend may still be working on the request.
	ErrUnanswered = fmt.Errorf("%w, and the backend has not responded", ErrPassed)
)

// Exchange is a request on a connection to a backend.
type Exchange interface {
	// PassHangUp signals to the backend that the client has gone.
	PassHangUp()
}

// Watch calls an Exchange if the client has gone, the request is sent and the response has not begun. It is safe for concurrent use.
// The zero value is ready for use, and a nil Watch never sees a hang-up.
type Watch struct {
	hungUp, withheld, passed atomic.Bool // written under mu

	mu       sync.Mutex
	exchange Exchange // nil unless a response is awaited
	sent     bool
}

// HangUp records that the client has gone.
func (w *Watch) HangUp() { w.update(func() { w.hungUp.Store(true) }) }

// Withhold sets whether a hang-up is kept from the backend.
func (w *Watch) Withhold(withheld bool) { w.update(func() { w.withheld.Store(withheld) }) }

// Withheld returns the latest argument of Withhold.
func (w *Watch) Withheld() bool { return w.withheld.Load() }

// Begin starts watching e, before its request is written.
func (w *Watch) Begin(e Exchange) { w.update(func() { w.exchange, w.sent = e, false }) }

// Sent records that the request of e is written. That may happen after End, if the backend has responded early.
func (w *Watch) Sent(e Exchange) { w.update(func() { w.sent = w.sent || w.exchange == e }) }

// End stops watching, because the response has begun or the exchange has failed.
func (w *Watch) End() { w.Begin(nil) }

// HungUp reports whether the client has gone.
func (w *Watch) HungUp() bool { return w != nil && w.hungUp.Load() }

// Passed reports whether the hang-up was passed on, or would have been without Withhold. The request must then not be sent again.
func (w *Watch) Passed() bool { return w != nil && (w.passed.Load() || w.withheld.Load()) }

func (w *Watch) update(change func()) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	if w.sent && w.hungUp.Load() && !w.withheld.Load() && !w.passed.Swap(true) {
		w.exchange.PassHangUp()
	}
}
