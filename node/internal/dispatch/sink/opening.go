package sink

import (
	"net/http"
	"time"
)

// A model's stream may report a rejection after its opening events, which are therefore held back for up to maxOpeningTime. They
// repeat the request's instructions and tools, and so may be larger than Window.
const maxOpeningTime, maxOpeningBytes = 2 * time.Second, 8 * Window

// OfferOpening is Offer for a response that is held back until EndOpening or Withdraw, or at most for maxOpeningTime.
func (a *Attempt) OfferOpening(resp *http.Response, limit int64) bool {
	return a.offer(resp, limit, true)
}

// EndOpening reports that the response has more than opening events. If urgent is set, the stream starts at once. Otherwise the
// response is held back like any other.
func (a *Attempt) EndOpening(urgent bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !a.opening || a.state != Pending || a.abandoned:
	case urgent || len(a.held) > Window:
		a.stopTimer()
		a.stream()
	default:
		a.timer.Reset(holdBack)
	}
	a.opening = false
}

// Withdraw drops the offered response, so that another may follow. It returns false if the client has already got a part of it.
func (a *Attempt) Withdraw() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.state != Pending {
		return false
	}
	a.stopTimer()
	a.timer, a.head, a.held, a.opening, a.abandoned = nil, nil, nil, false, false
	return true
}

// maxPatientTime replaces maxOpeningTime for a request that may still move to another backend. Node.js gives up on headers after five minutes.
const maxPatientTime = 4 * time.Minute

// HoldUntilOutput sets whether the next response is held back for up to maxPatientTime. It does nothing if a is nil.
func (a *Attempt) HoldUntilOutput(patient bool) {
	if a != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.patient = patient
	}
}

func (a *Attempt) openingTime() time.Duration {
	if a.patient {
		return maxPatientTime
	}
	return maxOpeningTime
}

// Abandon keeps the current exchange from the clients, while it may still write. Withdraw must follow once it has ended. Abandon returns
// false if a client has already got a part of the response.
func (a *Attempt) Abandon() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.abandoned = a.state == Pending && !a.settled.Load()
	return a.abandoned
}
