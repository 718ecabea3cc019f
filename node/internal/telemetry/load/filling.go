package load

import "time"

const (
	// nearlyFull is the percentage of its memory or its store from which a node counts as filling up.
	nearlyFull = 80
	// fillHorizon is how soon a limit must be about to be reached. Inbound pacing needs about a minute to slow its
	// clients from their highest rate to a target's.
	fillHorizon = 5 * time.Minute
	// growthWindow is the time constant of the moving average of a growth.
	growthWindow = 5 * time.Second
)

// fillMeter predicts whether the node will soon reject jobs.
type fillMeter struct{ waiting, store trend }

// observe records a sample, and reports whether the node is filling up. It assumes that all growth of the backlog goes
// to the fullest target, because that target's own growth would hide an emptier one that is about to overtake it.
func (m *fillMeter) observe(now time.Time, r Readings) (filling bool) {
	m.waiting.observe(now, int64(r.Waiting))
	m.store.observe(now, r.Store.Used)
	return m.waiting.fills(r.Backlog) || m.store.fills(r.Store) || max(r.Memory.percent(), r.Store.percent()) >= nearlyFull
}

// trend follows the growth of an amount.
type trend struct {
	at        time.Time
	amount    int64
	perSecond float64
}

func (t *trend) observe(now time.Time, amount int64) {
	if elapsed := now.Sub(t.at); !t.at.IsZero() && elapsed > 0 {
		growth := float64(amount-t.amount) / elapsed.Seconds()
		t.perSecond += (growth - t.perSecond) * min(float64(elapsed)/float64(growthWindow), 1)
	}
	t.at = now
	t.amount = amount
}

// fills reports whether the growth would use up a limit within fillHorizon.
func (t *trend) fills(u Usage) bool {
	return u.Limit > 0 && t.perSecond*fillHorizon.Seconds() >= float64(u.Limit-u.Used)
}
