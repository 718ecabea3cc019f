package placement

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

// LockedLimit calls use with a backend's limit, under the lock that guards it.
type LockedLimit func(use func(limit *congestion.Plain, now time.Time))

// KeptSlot is the duration of a long call that must leave the last slot of a fixed limit to short ones, or 0.
type KeptSlot time.Duration

// IsNext reports whether the call would take that slot. None is kept if that would halve the throughput, or if slots become free often.
func (k KeptSlot) IsNext(free, slots int) bool {
	const minSlots, minWait = 3, 100 * time.Millisecond
	return free == 1 && slots >= minSlots && time.Duration(k)/time.Duration(slots) > minWait
}
