package pool

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
)

// A request can cause its own failure: llama.cpp responds to a malformed conversation with 500, and a client may give up on a long
// response. One user's failures therefore divert only that user's calls. They count against a static member once another user's call
// fails too, or a probe does.

// suspicion is a user's failure that a probe has yet to confirm.
type suspicion struct {
	failedCall
	user  string
	hung  bool
	dueAt time.Time
}

// mayBeUsersFault reports whether an outcome is a failure that the call's user may have caused.
func (l *lease) mayBeUsersFault(f *feedback) bool {
	if l.want.Call == nil || !l.member.static || l.member.health.down() {
		return false
	}
	unavailablePage := f.verdict == outage && f.responded && l.want.Call.Plain
	return f.verdict == failure || unavailablePage
}

// concernsOnlyUser reports whether an outcome is a failure that only the call's user has had. The caller holds Registry.mu.
func (l *lease) concernsOnlyUser(f *feedback) bool {
	return l.mayBeUsersFault(f) && !l.member.users.FailingForOther(l.want.Call.User)
}

// recordForUser adds an outcome to the member's evidence about users. The caller holds Registry.mu.
func (l *lease) recordForUser(f *feedback, now time.Time) {
	switch {
	case f.silentForUser && l.testableModel(now): // the user stays away until the probe has ended
		l.suspectUser(hangCooldown+probeTimeout, true, now)
	case f.silentForUser:
		l.suspectUser(hangCooldown, true, now)
	case f.down, f.keepsUsers, f.scope == oneSubject, l.want.Call == nil:
	case f.verdict == success:
		l.member.users.Served(l.want.Call.User)
	case !l.mayBeUsersFault(f):
	case f.broken, f.verdict == outage:
		l.suspectUser(maxCooldown, false, now)
	default:
		l.suspectUser(0, false, now)
	}
}

// mayBeSlow reports whether a call during which its member seemed to hang may only have needed more time. The caller holds Registry.mu.
func (l *lease) mayBeSlow(out *dispatch.Outcome) bool {
	if l.want.Call == nil || l.member.health.down() || l.pending.Stalled() {
		return false
	}
	return out.Status != 0 || out.MaybeExecuted
}

// suspectUser records a failure. Unless another user shares it, it asks for a probe once the user avoids the member.
func (l *lease) suspectUser(avoidFor time.Duration, hung bool, now time.Time) {
	m, user := l.member, l.want.Call.User
	shared := m.users.FailingForOther(user)
	m.users.Failed(user, avoidFor, now)
	if shared {
		return
	}
	if s := &m.suspicion; m.users.Avoided(user, now) {
		s.failedCall, s.user, s.hung = l.failedCall(true), user, hung
		if !l.testableModel(now) {
			s.model = ""
		}
		l.registry.wakeChecks()
	}
}

// testableModel reports whether a probe of the call's model tests the member. A user may choose a model that does not fit in memory.
func (l *lease) testableModel(now time.Time) bool {
	m, call := l.member, l.want.Call
	return call.Model != "" && (len(m.modelNames()) <= 1 || m.quotas.use(call, now).served)
}

// confirmation returns the probe that tests a member's suspicion. The caller holds r.mu.
func (r *Registry) confirmation(id string, m *member, started time.Time) func(context.Context) {
	s := m.suspicion
	m.suspicion = suspicion{dueAt: started.Add(minProbeInterval)}
	pr := &probe{check: newCheck(id, m, s.call), failed: s.failedCall, timeout: probeTimeout, mayBeBusy: !s.hung}
	return func(ctx context.Context) {
		result := r.infer(ctx, pr)
		if result == responding && r.failsAtRoot(ctx, pr.check) {
			result = failing
		}
		if ctx.Err() != nil {
			return
		}
		r.finish(pr.check, func(m *member, now time.Time) {
			stillSuspected := m.users.Failing() && !m.health.down()
			switch {
			case result == working:
				m.users.Served(s.user)
			case result == failing && stillSuspected:
				m.reputation.score = downScore
				if s.hung {
					m.health.hang(started)
				} else {
					m.health.fail(false, now, now)
				}
				r.scheduleProbe(m, s.failedCall, now)
			}
		})
	}
}

func (r *Registry) failsAtRoot(ctx context.Context, c *check) bool {
	out, _ := r.send(ctx, c, dispatch.Call{Method: http.MethodHead, Timeout: listTimeout})
	serverError := out.Status >= http.StatusInternalServerError && out.Status != http.StatusNotImplemented
	return out.Class != "" || serverError
}
