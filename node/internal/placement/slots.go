package placement

import "github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"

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

// IsLongPoll reports whether the adaptive limit of the reserved backend does not count the call.
func (c *Call) IsLongPoll() bool {
	reserved, ok := c.reserved.(interface{ IsLongPoll() bool })
	return ok && reserved.IsLongPoll()
}
