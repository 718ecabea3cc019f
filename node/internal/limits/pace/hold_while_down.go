package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
)

// With Settings.HoldWhileDown, an attempt that finds the target down slows the whole target to the rate of a probe, and says nothing
// about its flow or its API key. Like a loan, that rate only delays dispatches and does not count in estimates.

// Hold returns the signal to pass to Settle and Done for an attempt, and reports whether the attempt's job is held: it goes back to
// the queue without using a retry.
func (b *Budget) Hold(s Signal, now time.Time) (_ Signal, held bool) {
	if !s.Down {
		return s, s.Held
	}
	b.advance(now)
	b.hasResponded = b.hasResponded || s.WasUp
	if b.awaitsRestart() {
		held = b.outage.FailRestart(now)
	} else {
		held = b.outage.Fail(b.settings.HoldWhileDown, now)
	}
	if held {
		s = Signal{Down: true, Unreachable: true}
	}
	return s, held
}

// Holding reports whether work waits because the target is down.
func (b *Budget) Holding(now time.Time) bool { return b.outage.Holds(b.holdTime(), now) }

// HoldPeriod returns the time for which Holding is true, or zero if it is false.
func (b *Budget) HoldPeriod(now time.Time) hold.Period { return b.outage.Period(b.holdTime(), now) }

func (b *Budget) holdTime() time.Duration {
	if b.awaitsRestart() {
		return hold.RestartTime
	}
	return b.settings.HoldWhileDown
}

func (b *Budget) awaitsRestart() bool {
	return b.settings.AwaitRestart && b.settings.HoldWhileDown == 0 && b.hasResponded
}

// Wake must be called when work arrives at a target with Settings.HoldWhileDown that had none.
func (b *Budget) Wake(now time.Time) { b.outage.Wake(now) }

// responded ends an outage, and raises the rate after it. A metered success counts twice, at its head and at its end.
func (b *Budget) responded(now time.Time) {
	b.hasResponded = true
	if b.outage.Active() {
		b.advance(now)
		b.outage.Respond()
	}
}

// advance drains the rate limit up to now. It must be called before the rate changes.
func (b *Budget) advance(now time.Time) {
	b.starts.Advance(b.usableRate(), now)
	b.sends.Advance(b.usableRate(), now)
}
