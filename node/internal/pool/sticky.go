package pool

import (
	"hash/fnv"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// setSticky records which pools have a route with sticky.
func (r *Registry) setSticky(table routing.Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sticky = make(map[string]bool)
	for _, route := range table {
		if route.Sticky {
			r.sticky[route.Pool] = true
		}
	}
}

// stickyCandidates narrows a call's candidates to the member of its user. Unlike a session, the user waits while that member is busy.
// Rendezvous hashing gives the same result on every node. All candidates stay if no local one works.
func stickyCandidates(candidates []*member, want worker.Choice, now time.Time) []*member {
	working := cheapest(filter(candidates, func(m *member) bool {
		testable := !m.awaitsProbe() && !m.health.probing && m.health.cooldownLeft(now) == 0
		return isLocal(m) && (!m.health.down() || testable) && !slices.Contains(want.Tried, m.id)
	}))
	if len(working) == 0 {
		return candidates
	}
	hash := fnv.New64a()
	_, _ = hash.Write([]byte(want.Call.User))
	user, best := hash.Sum64(), 0
	for i, m := range working {
		if uniform(user^m.seed) > uniform(user^working[best].seed) {
			best = i
		}
	}
	return working[best : best+1]
}

// hasRoomBeside reports whether a member other than a call's candidates could start the call of another user.
func (p *pool) hasRoomBeside(candidates []*member, c *conditions) bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return !slices.Contains(candidates, m) && m.room(c, true) > 0 })
}
