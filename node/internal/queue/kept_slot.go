package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

const (
	// A call is short if the long ones take shortFactor times as long.
	shortFactor = 8
	// keepSlotFor bounds how long a slot stays free for the next short call. So does most of the time of a long call, or a health check
	// would keep the slot idle for good.
	keepSlotFor = 5 * time.Second
)

// keptSlot makes long calls leave the last slot of a fixed limit to short ones, while those keep coming. A page would otherwise wait for
// a clone to end.
type keptSlot struct {
	// long and user describe the latest call that was not short.
	long     time.Duration
	user     uint64
	longAt   time.Time
	inFlight int // short calls
	shortAt  time.Time
}

func (k *keptSlot) start(c *plainCall, now time.Time) {
	cost := c.atLimit.Cost
	if c.short = shortFactor*cost < k.long && now.Sub(k.longAt) < 2*k.long; c.short {
		k.inFlight++
	} else {
		k.long, k.user, k.longAt = cost, c.User, now
	}
}

// hungUp counts an abandoned call as long, because its kind may have no cost yet.
func (k *keptSlot) hungUp(c *plainCall, ran time.Duration, now time.Time) {
	if c.short {
		c.short = false
		k.inFlight--
	}
	k.long, k.user, k.longAt = max(k.long, ran), 0, now
}

// end ignores a program's short calls between its own long ones, because it gains more from the slot's throughput.
func (k *keptSlot) end(c *plainCall, now time.Time) {
	if c.short {
		k.inFlight--
	}
	if isShort := shortFactor*c.atLimit.Result.Took < k.long; isShort && (c.User != k.user || c.Browser) {
		k.shortAt = now
	}
}

// from returns what a waiting call of the given cost must leave. A slot that is in use by a short call counts as left.
func (k *keptSlot) from(cost time.Duration, now time.Time) placement.KeptSlot {
	if k.inFlight > 0 || now.Sub(k.shortAt) > min(keepSlotFor, cost*3/4) || shortFactor*cost < k.long {
		return 0
	}
	return placement.KeptSlot(cost)
}
