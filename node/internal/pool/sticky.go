package pool

import (
	"hash/fnv"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/stickycookie"
	"github.com/aquifer-fleet/aquifer/node/job"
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
// The user's cookie decides, or else a rendezvous hash, which gives the same result on every node. All candidates stay if no
// local one works.
func stickyCandidates(candidates []*member, want worker.Choice, now time.Time) []*member {
	working := cheapest(filter(candidates, func(m *member) bool {
		testable := !m.awaitsProbe() && !m.health.probing && m.health.cooldownLeft(now) == 0
		return isLocal(m) && (!m.health.down() || testable) && !slices.Contains(want.Tried, m.id)
	}))
	if len(working) == 0 {
		return candidates
	}
	if tag := stickycookie.TagIn(want.Call.StickyCookie); tag != "" {
		if named := filter(working, func(m *member) bool { return m.tag == tag }); len(named) > 0 {
			working = named
		}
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

// addStickyCookie ties the visitor to the lease's member, if that has set a cookie.
func (l *lease) addStickyCookie(resp *http.Response) {
	if call := l.want.Call; call.StickyRoute != "" && l.crossing == nil && resp.Header["Set-Cookie"] != nil {
		stickycookie.Add(resp.Header, call.StickyRoute, l.member.tag, call.StickyCookie, time.Now())
	}
}

// keepsUsers reports whether a request has failed at a member that is still there. Its sticky users stay, because a move would cost all of
// them their sessions, and one page may have killed its worker.
func (l *lease) keepsUsers(f *feedback, out *dispatch.Outcome) bool {
	connected := out.Class == "" || out.MaybeExecuted && out.Class != job.ConnectRefused
	isWeb := l.want.Call != nil && l.want.Call.Web
	return l.pool.sticky && isWeb && (f.verdict == failure || f.verdict == outage) && connected && !f.down && !f.abandoned
}

// hasRoomBeside reports whether a member other than a call's candidates could start the call of another user.
func (p *pool) hasRoomBeside(candidates []*member, c *conditions) bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return !slices.Contains(candidates, m) && m.room(c, true) > 0 })
}
