package placement

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
)

// SlotCounter is the part of the pool registry that lets the queue keep a slot of one backend for a light user. It is
// separate from Pools because the released queue.Config exposes that interface.
type SlotCounter interface {
	Slots(c *Call) timeshare.Slots
}

// Slots returns the slots of the backends that may serve the call, or zeros if they are unknown.
func (c *Call) Slots() timeshare.Slots {
	if pools, ok := c.pools.(SlotCounter); ok {
		return pools.Slots(c)
	}
	return timeshare.Slots{}
}

// Pingers is the part of the pool registry that pings a server outside of any pool. It is separate from Pools like SlotCounter.
type Pingers interface {
	// Pinger returns a function that carries out one ping at a time. The queue calls both without its lock.
	Pinger(target string) func(context.Context, adaptive.Ping) adaptive.PingResult
}
