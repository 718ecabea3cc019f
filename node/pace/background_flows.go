package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Background flows together get only the concurrency that keeps their target at full throughput. More would wait in the target's own
// queue, where no other request can overtake them.

// limitsBackground reports whether the adaptive limit applies to background flows.
func (b *Budget) limitsBackground() bool {
	return b.settings.Adaptive || b.settings.AdaptiveBackground && !b.reportsQuota
}

// backgroundFull reports whether f is a background flow that must wait for a slot.
func (t *Target[T]) backgroundFull(f *Flow[T]) bool {
	return f.Background && t.budget.limitsBackground() && t.budget.adaptive.BackgroundFull()
}

// holdBackground takes f from the top of the fair queue until releaseBackground.
func (t *Target[T]) holdBackground(f *Flow[T], now time.Time) {
	t.delay(f, now.Add(time.Hour))
	if !f.held {
		f.held, t.held = true, append(t.held, f)
	}
}

// releaseBackground returns the held flows to the fair queue if a slot is free for them.
func (t *Target[T]) releaseBackground() {
	if len(t.held) == 0 || t.backgroundFull(t.held[0]) {
		return
	}
	for _, f := range t.held {
		if f.held = false; f.delayed {
			t.timers.remove(f)
			t.share.push(f)
		}
	}
	clear(t.held)
	t.held = t.held[:0]
}

// backgroundBottleneck returns how the limit of background flows delays the given number of jobs of f.
func (t *Target[T]) backgroundBottleneck(f *Flow[T], jobs float64) Bottleneck {
	if !t.backgroundFull(f) || t.latency == 0 {
		return Bottleneck{}
	}
	rps := float64(t.budget.adaptive.BackgroundValue()) / time.Duration(t.latency).Seconds()
	return Bottleneck{Limit: LimitConcurrency, RPS: rps, Drain: ratemath.Seconds(jobs / rps)}
}
