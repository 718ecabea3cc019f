package quota

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

// Pooled is a call that may use the quota of any one of several backends.
type Pooled interface {
	// Reserve takes a slot and the quota of a backend that can start the call now. If there is none, the caller asks again after
	// recheck, unless that is 0, or when the backends have changed.
	//
	// overtakes marks a call that is not the first to wait for its API key and model. It gets only a backend to which it has
	// waited long enough to spill.
	Reserve(d Demand, p Prospect, overtakes bool) (recheck time.Duration, ok bool)
	// DrainTime returns a lower bound of State.DrainTime for all backends together.
	DrainTime(d Demand, ahead float64) time.Duration
	// Bottleneck is State.Bottleneck for all backends together. It may be called after the call has left the queue.
	Bottleneck(total Demand) Bottleneck
	// OutageReason is not None if the latest Reserve that failed has found only backends that are paused or down.
	OutageReason() waitreason.Reason
}
