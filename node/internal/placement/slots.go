package placement

// SlotCounter is the part of the pool registry that lets the queue keep a slot of one backend for a light user.
type SlotCounter interface {
	Slots(c *Call) (free, total int)
}

// Slots returns the free and the total slots of the backends that may serve the call, or zeros if they are unknown.
func (c *Call) Slots() (free, total int) {
	if pools, ok := c.pools.(SlotCounter); ok {
		return pools.Slots(c)
	}
	return 0, 0
}

// IsLongPoll reports whether the adaptive limit of the reserved backend does not count the call.
func (c *Call) IsLongPoll() bool {
	reserved, ok := c.reserved.(interface{ IsLongPoll() bool })
	return ok && reserved.IsLongPoll()
}
