package admit

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

const awaitInterval = 50 * time.Millisecond

// BodyQueue lets request bodies wait for memory instead of being rejected. It is safe for concurrent use.
type BodyQueue struct {
	gate  *Gate
	head  chan struct{} // a one-slot semaphore, so that one body at a time polls and forces collections
	asked atomic.Int64  // bytes of all tries to reserve
}

// NewBodyQueue returns a BodyQueue that reserves from g.
func NewBodyQueue(g *Gate) *BodyQueue { return &BodyQueue{gate: g, head: make(chan struct{}, 1)} }

// Reserve is Gate.Reserve, but first waits until the body and its copies fit into the memory limit, or until ctx ends. It returns
// a fault of kind TooLarge for a body that can never fit.
func (q *BodyQueue) Reserve(ctx context.Context, bytes int64) error {
	g := q.gate
	if DecideBody(g.config.Limits, bytes) != nil {
		share := g.config.Limits.Memory / bodyMemoryDivisor
		e := fault.New(fault.TooLarge, "the body must be smaller than %d bytes, an eighth of AQUIFER_MEMORY_LIMIT_MB", share)
		e.Limit = &fault.Limit{Reason: Memory, Limit: share, Current: bytes}
		return e
	}
	if q.tryReserve(bytes) {
		return nil
	}
	select {
	case q.head <- struct{}{}:
		defer func() { <-q.head }()
	case <-ctx.Done():
	}
	for collected := time.Now(); !q.tryReserve(bytes); {
		if !ctxtime.Sleep(ctx, awaitInterval) {
			return g.Reserve(bytes)
		}
		if time.Since(collected) >= minReclaimInterval { // a node whose clients all wait allocates too little to collect by itself
			g.config.Collect()
			collected = time.Now()
		}
	}
	return nil
}

// Hold reserves memory for a body that is already read, so that other bodies wait while the store copies it.
func (q *BodyQueue) Hold(bytes int64) (release func()) {
	q.gate.reserved.Add(bytes)
	return func() { q.gate.Release(bytes) }
}

func (q *BodyQueue) tryReserve(bytes int64) bool {
	g := q.gate
	limits, reserved := g.config.Limits, g.reserved.Add(bytes)
	if total := q.asked.Add(bytes); total/MB != (total-bytes)/MB {
		g.config.Sampler.Expire() // once for each MB, because bodies can fill the memory within one sample's age
	}
	bodies := reserved - g.charged.Load()
	need := BodyCopies * bodies
	if bodies <= bytes { // A lone body would wait in vain, so it needs only the copies that the store holds at once.
		need /= 3
	}
	if limits.Memory == 0 || DecideBody(limits, reserved) == nil && g.read().Memory+need <= limits.Memory {
		return true
	}
	g.Release(bytes)
	return false
}
