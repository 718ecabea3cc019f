package pool

import (
	"cmp"
	"context"
	"hash/fnv"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/healthcheck"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/stickycookie"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// deadTime is how long a member must fail without a success before it loses the users whose cookie names it. A restart or a burst is shorter.
const deadTime = 10 * time.Second

// failureStreak is the time from the first to the latest of consecutive failures. The zero value has none.
type failureStreak struct{ first, latest time.Time }

func (s *failureStreak) add(now time.Time) { s.first, s.latest = cmp.Or(s.first, now), now }

func (s *failureStreak) showsDeath() bool { return s.latest.Sub(s.first) >= deadTime }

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
// The user's cookie decides, or else a rendezvous hash, which gives the same result on every node. The hash avoids a member whose root
// fails. All candidates stay if no local one works.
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
	working = filterOrAll(working, func(m *member) bool { return m.checks.rootFailures.first.IsZero() })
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

// holdsSession reports whether a call's cookie names the member, and that has not failed for deadTime.
func (m *member) holdsSession(call *placement.Call) bool {
	return call.StickyCookie != "" && stickycookie.TagIn(call.StickyCookie) == m.tag && !m.checks.callFailures.showsDeath()
}

// recordSticky follows the failures of a sticky member, and asks for a rootCheck if it has no health path. The caller holds Registry.mu.
func (l *lease) recordSticky(f *feedback, out *dispatch.Outcome, now time.Time) {
	m, checks := l.member, &l.member.checks
	if f.keepsUsers && m.static && m.backend.HealthPath == "" {
		checks.rootSuspect = true
		l.registry.wakeChecks()
	}
	switch {
	case l.sampleTime(out) == outlier.Failed:
		checks.callFailures.add(now)
	case out.Status >= http.StatusOK && out.Status < http.StatusMultipleChoices: // a proxy may redirect without the application
		checks.callFailures = failureStreak{}
		if !checks.rootFailures.first.IsZero() {
			checks.rootFailures = failureStreak{now, now}
		}
	}
}

// rootCheck returns a check that repeats while a member's root fails and another member's works. After deadTime it marks the member as
// down. A root that fails everywhere is a broken page or a maintenance, and moves nobody. The caller holds r.mu.
func (r *Registry) rootCheck(id string, p *pool, m *member, started time.Time) func(context.Context) {
	m.checks.rootSuspect, m.checks.rootDueAt = !m.checks.rootFailures.first.IsZero(), started.Add(minProbeInterval)
	own, others := newCheck(id, m, nil), p.peerChecks(id, m, started)
	return func(ctx context.Context) {
		passes := func(c *check) bool { return r.checkHealth(ctx, c, listTimeout).OK() }
		fails := func() bool { // a member that times out may only be busy
			result := r.checkHealth(ctx, own, listTimeout)
			return result == healthcheck.Failed || result == healthcheck.Unreachable
		}
		failsAlone := len(others) > 0 && fails() && slices.ContainsFunc(others, passes)
		r.finish(own, func(m *member, now time.Time) {
			if !failsAlone || m.health.down() {
				m.checks.rootFailures = failureStreak{}
				return
			}
			if m.checks.rootFailures.add(now); !m.checks.rootFailures.showsDeath() {
				m.checks.rootSuspect = true
				time.AfterFunc(minProbeInterval, r.wakeChecks)
				return
			}
			m.checks.failed, m.checks.rootFailures = true, failureStreak{}
			m.health.fail(false, started, now)
			r.scheduleProbe(m, failedCall{}, now)
		})
	}
}

// hasRoomBeside reports whether a member other than a call's candidates could start the call of another user.
func (p *pool) hasRoomBeside(candidates []*member, c *conditions) bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return !slices.Contains(candidates, m) && m.room(c, true) > 0 })
}
