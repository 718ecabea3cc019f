package relay

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"golang.org/x/sync/semaphore"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
)

// Budget limits the memory of the responses that clients are still reading, however slowly. A reservation never waits.
type Budget struct {
	free     *semaphore.Weighted
	size     int64
	reserved prometheus.Gauge
}

// newBudget returns a budget of the given size; 0 means no limit.
func newBudget(bytes int64, reg prometheus.Registerer) *Budget {
	if bytes <= 0 {
		bytes = math.MaxInt64
	}
	return &Budget{semaphore.NewWeighted(bytes), bytes, promauto.With(reg).NewGauge(prometheus.GaugeOpts{
		Name: "aquifer_proxy_relay_bytes",
		Help: "Memory reserved for responses over 64 KiB that clients are reading.",
	})}
}

// Reserve reserves memory for a whole response, or all of the budget if that is less. A small response needs none. It returns
// the argument for Release.
func (b *Budget) Reserve(bytes int64) (held int64, ok bool) {
	if bytes <= sink.Window {
		return 0, true
	}
	held = min(bytes, b.size)
	return held, b.TryAcquire(held)
}

// TryAcquire implements sink.Budget.
func (b *Budget) TryAcquire(bytes int64) bool {
	ok := b.free.TryAcquire(bytes)
	if ok {
		b.reserved.Add(float64(bytes))
	}
	return ok
}

// Release implements sink.Budget.
func (b *Budget) Release(bytes int64) {
	if bytes > 0 {
		b.free.Release(bytes)
		b.reserved.Sub(float64(bytes))
	}
}
