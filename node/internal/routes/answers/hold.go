package answers

import "time"

// holdTime is how long an answer waits for a client that has vanished.
const holdTime = 5 * time.Minute

// MaxCancelSeconds limits the delay of Answer.CancelAfter, because the hold would end first.
const MaxCancelSeconds = int64(holdTime / time.Second)

// SetHoldTime replaces holdTime for all answers, during a shutdown.
func (t *Table) SetHoldTime(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d == t.holdTime {
		return
	}
	t.holdTime = d
	for _, a := range t.byID {
		if a.expiry != nil {
			a.hold(a.heldSince)
		}
	}
}

// AwaitsClients reports whether a client may still return for an answer that is no standing stream.
func (t *Table) AwaitsClients() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.byID {
		if a.expiry != nil && a.header[FiniteHeader] != nil {
			return true
		}
	}
	return false
}

// hold starts or restarts the wait for a client. The caller holds Table.mu.
func (a *Answer) hold(since time.Time) {
	a.stopExpiry()
	var timer *time.Timer
	timer = time.AfterFunc(a.table.holdTime-time.Since(since), func() {
		a.table.mu.Lock()
		defer a.table.mu.Unlock()
		if a.expiry == timer {
			a.lose()
		}
	})
	a.expiry, a.heldSince = timer, since
}

func (a *Answer) stopExpiry() {
	if a.expiry != nil {
		a.expiry.Stop()
		a.expiry = nil
	}
}
