package pool

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/healthcheck"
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
// them their sessions, and one page may have killed its worker. The member's health path or rootCheck decides whether it is dead.
func (l *lease) keepsUsers(f *feedback, out *dispatch.Outcome) bool {
	connected := out.Class == "" || out.MaybeExecuted && out.Class != job.ConnectRefused
	isWeb := l.want.Call != nil && l.want.Call.Web
	return l.pool.sticky && isWeb && (f.verdict == failure || f.verdict == outage) && connected && !f.down && !f.abandoned
}

// suspectRoot asks for a rootCheck of a member without a health path. The caller holds Registry.mu.
func (l *lease) suspectRoot() {
	if m := l.member; m.static && m.backend.HealthPath == "" {
		m.checks.rootSuspect = true
		l.registry.wakeChecks()
	}
}

// rootCheck returns a check that marks a member as down if its root fails twice while another member's works. A root that fails everywhere
// is a broken page or a maintenance, and moves nobody. The caller holds r.mu.
func (r *Registry) rootCheck(id string, p *pool, m *member, started time.Time) func(context.Context) {
	m.checks.rootSuspect, m.checks.rootDueAt = false, started.Add(minProbeInterval)
	own := newCheck(id, m, nil)
	var others []*check
	for _, i := range rand.Perm(len(p.members)) {
		if other := p.members[i]; other != m && other.isLocalBackend() && other.up(started) && len(others) < maxPeers {
			others = append(others, newCheck(id, other, nil))
		}
	}
	return func(ctx context.Context) {
		passes := func(c *check) bool { return r.checkHealth(ctx, c, listTimeout).OK() }
		fails := func() bool { // a member that times out may only be busy
			result := r.checkHealth(ctx, own, listTimeout)
			return result == healthcheck.Failed || result == healthcheck.Unreachable
		}
		if len(others) == 0 || !fails() || !slices.ContainsFunc(others, passes) || !fails() {
			return
		}
		r.finish(own, func(m *member, now time.Time) {
			m.checks.failed = true
			m.health.fail(false, started, now)
			r.scheduleProbe(m, failedCall{}, now)
		})
	}
}

// hasRoomBeside reports whether a member other than a call's candidates could start the call of another user.
func (p *pool) hasRoomBeside(candidates []*member, c *conditions) bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return !slices.Contains(candidates, m) && m.room(c, true) > 0 })
}
