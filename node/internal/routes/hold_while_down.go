package routes

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// checkHold reports whether the call waits under hold_while_down. Such a call may wait that much longer than max_wait, also
// after the target is back, because it then starts slowly.
func (w *waiter) checkHold(now time.Time) (held bool) {
	limit, holding := w.service.cfg.Hold(w.lane.Target)
	held = now.Sub(w.arrived) < limit && (holding || w.ownBackendsHeld(limit))
	if held {
		w.hold = limit
	}
	return held
}

// ownBackendsHeld reports whether the backends that may serve the call are down, although its pool has others.
func (w *waiter) ownBackendsHeld(limit time.Duration) bool {
	return w.route.Pool != "" && w.service.cfg.Pools.Holding(&placement.Call{
		Pool: w.route.Pool, Model: w.call.Model, LimitKey: w.limitKey, Object: issuers.Key(w.call.Object),
		Priority: w.lane.Tenant.Name().Priority, MayCross: w.route.Pool == w.route.Name && !w.call.Crossed,
	}, limit)
}

// maxWait returns how long the route lets the call wait for its start.
func (w *waiter) maxWait() time.Duration { return w.route.MaxWait + w.hold }

// errHoldOutlastsClient is the error of a held call whose client is about to time out. An SDK retries it.
func (w *waiter) errHoldOutlastsClient(now time.Time) error {
	return notSent(reasonClientTimeout, w.arrived.Add(w.client.Timeout).Sub(now), fmt.Sprintf(
		"the target of route %q is down, and the client's timeout of %v is too short for the route's hold_while_down", w.route.Name, w.client.Timeout))
}
