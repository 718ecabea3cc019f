package admit

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

// While memory is over its limit, the gate forces a garbage collection every minReclaimInterval. The interval doubles up to
// maxReclaimInterval while that does not help, because each collection scans the whole heap.
const (
	minReclaimInterval = time.Second
	maxReclaimInterval = time.Minute
)

// Run forces garbage collections while memory is over its limit, until ctx ends. The runtime collects only in response to
// allocations, and a node that rejects all jobs allocates very little.
func (g *Gate) Run(ctx context.Context) error {
	if g.config.Limits.Memory == 0 {
		return nil
	}
	timer := time.NewTimer(minReclaimInterval)
	defer timer.Stop()
	for wait := minReclaimInterval; ; timer.Reset(wait) {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		wait = backoff.Next(wait, minReclaimInterval, maxReclaimInterval)
		if !g.Relieve() || !g.memoryIsOver() {
			wait = minReclaimInterval
		}
	}
}

// Relieve forces a garbage collection if memory is over its limit, and reports whether it did.
func (g *Gate) Relieve() bool {
	if !g.memoryIsOver() {
		return false
	}
	g.config.Collect()
	g.config.Sampler.Expire()
	return true
}

func (g *Gate) memoryIsOver() bool {
	limit := g.config.Limits.Memory
	return limit > 0 && g.read().Memory > limit
}
