package placement

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// PlainLimits is the part of the pool registry that serves the limits of plain calls. It is separate from Pools because the released
// queue.Config exposes that interface.
type PlainLimits interface {
	// HasRoom reports whether a call of c's kind has no reason to wait for a slot. The queue's lock is held.
	HasRoom(c *Call) bool
	// Binding identifies the only backend that a call may use now, as on a sticky route, or is 0. The queue's lock is held.
	Binding(c *Call) uint64
	// Ping sends the pings of a server outside of any pool, for as long as one is due. The queue calls it without its lock.
	Ping(ctx context.Context, target string, first congestion.Ping, limit LockedLimit)
}

// LockedLimit calls use with a backend's limit, under the lock that guards it.
type LockedLimit func(use func(limit *congestion.Plain, now time.Time))

// KeptSlot is the duration of a long call that must leave the last slot of a fixed limit to short ones, or 0.
type KeptSlot time.Duration

// IsNext reports whether the call would take that slot. None is kept if that would halve the throughput, or if slots become free often.
func (k KeptSlot) IsNext(free, slots int) bool {
	const minSlots, minWait = 3, 100 * time.Millisecond
	return free == 1 && slots >= minSlots && time.Duration(k)/time.Duration(slots) > minWait
}
