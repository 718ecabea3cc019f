package pool

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// promptRejection is the time within which a 503 that states no reason counts as a rejection. A later one may come from a gateway
// that has given up on a call that still runs.
const promptRejection = time.Second

// leavesAfter503 reports whether a call moves on after a 503 that states no reason. It does only in a fleet, as a request to /proxy
// does, and only in its first attempt, because a call that causes the 503 would otherwise keep every backend unhealthy. Such a 503
// does not prove that the call has not run. The caller holds Registry.mu.
func (l *lease) leavesAfter503(out dispatch.Outcome, now time.Time) bool {
	call := l.want.Call
	is503 := out.Status == http.StatusServiceUnavailable && out.Class == ""
	statesReason := out.Throttled || out.NoRetry
	if !is503 || statesReason || !call.Repeatable {
		return false
	}
	rejectedAtOnce := call.Attempts == 0 && out.Took < promptRejection
	if !rejectedAtOnce || !pace.ReadOverload(out.Status, out.Header, now).Rejects() {
		return false
	}
	if call.Crossed { // its own region decides where it goes next
		return true
	}
	mayLeave := call.MayCross && l.pool.hasRegions()
	return mayLeave && !l.lastResort(now)
}
