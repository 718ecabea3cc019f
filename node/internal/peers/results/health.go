package results

import (
	"sync"
	"time"
)

const (
	// maxOutage is how long claims are careful once they have begun to fail. It outlasts a restart of Valkey.
	maxOutage = 10 * time.Second
	// outageGap is the time without a failure after which the next one begins a new outage. Checks fail more often than that.
	outageGap = 5 * time.Second
	// recoveryTime is how long the nodes get to write their entries again after a data loss.
	recoveryTime = 5 * time.Second
	// sharedVisits is for how many visits the store counts as shared after another node was seen.
	sharedVisits = 60
)

// health tracks Valkey's outages and data losses, and whether other nodes use it. A check is one call of Region.Lost.
type health struct {
	mu sync.Mutex // guards the fields below
	// The current or last outage lasted from firstFailure to lastFailure.
	firstFailure, lastFailure time.Time
	checkFailing              bool
	lostAt                    time.Time
	shared                    int // the visits that remain of sharedVisits
	hasVisited                bool
}

// careful reports whether a claim must take trouble to avoid a duplicate job: another node may have the key, and any outage is
// still short.
func (h *health) careful(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shared > 0 && (now.Sub(h.lastFailure) > outageGap || now.Sub(h.firstFailure) < maxOutage)
}

// recovering reports whether entries may be missing that their nodes are about to write again.
func (h *health) recovering(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return now.Sub(h.lostAt) < recoveryTime
}

func (h *health) dataLost(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lostAt = now
}

func (h *health) claimFailed(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.failLocked(now)
}

func (h *health) checkFailed(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkFailing = true
	h.failLocked(now)
}

func (h *health) failLocked(now time.Time) {
	if now.Sub(h.lastFailure) > outageGap {
		h.firstFailure = now
	}
	h.lastFailure = now
}

// checkPassed records a successful check. That ends an outage only if checks have failed too, because the claims may be failing
// on another shard.
func (h *health) checkPassed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.checkFailing {
		h.checkFailing, h.lastFailure = false, time.Time{}
	}
}

// visited records the result of Region.visit.
func (h *health) visited(sawOther, sawSelf bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shared = max(h.shared-1, 0)
	if sawOther {
		h.shared = sharedVisits
	} else if sawSelf && !h.hasVisited { // the previous process may have overwritten a node that has yet to visit again
		h.shared = visitRounds + 2
	}
	h.hasVisited = true
}
