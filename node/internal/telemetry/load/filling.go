package load

import "time"

const (
	// nearlyFull is the percentage of its memory or its store from which a node counts as filling up.
	nearlyFull = 80
	// fillHorizon is how soon a backlog must be about to reach its limit. Inbound pacing needs about a minute to slow
	// its clients from their highest rate to a target's.
	fillHorizon = 5 * time.Minute
	// growthWindow is the time constant of the moving average of a backlog's growth.
	growthWindow = 5 * time.Second
)

// fillMeter follows the backlog of the fullest target.
type fillMeter struct {
	at     time.Time
	share  float64 // of the backlog's limit
	growth float64 // of share, in a second
}

// observe records a sample, and reports whether the node is about to reject jobs.
func (m *fillMeter) observe(now time.Time, r Readings) (filling bool) {
	share := r.Backlog.share()
	if elapsed := now.Sub(m.at); !m.at.IsZero() && elapsed > 0 {
		growth := (share - m.share) / elapsed.Seconds()
		m.growth += (growth - m.growth) * min(float64(elapsed)/float64(growthWindow), 1)
	}
	m.at = now
	m.share = share
	soonFull := share+m.growth*fillHorizon.Seconds() >= 1
	return soonFull || max(r.Memory.percent(), r.Store.percent()) >= nearlyFull
}
