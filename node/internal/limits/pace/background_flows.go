package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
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

// backgroundBottleneck returns how the limit of background flows delays the given number of jobs of f.
func (t *Target[T]) backgroundBottleneck(f *Flow[T], jobs float64) Bottleneck {
	if !t.backgroundFull(f) || t.latency == 0 {
		return Bottleneck{}
	}
	rps := float64(t.budget.adaptive.BackgroundValue()) / time.Duration(t.latency).Seconds()
	return Bottleneck{Limit: waitreason.LimitConcurrency, RPS: rps, Drain: ratemath.Seconds(jobs / rps)}
}
