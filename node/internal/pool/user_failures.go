package pool

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/dispatch"
)

// A request can cause its own failure: llama.cpp responds to a malformed conversation with 500. One user's failures therefore divert
// only that user's calls. They count against a static member once another user's call fails too, or a probe does.

// suspicion is a user's failure that a probe has yet to confirm.
type suspicion struct {
	failedCall
	user  string
	dueAt time.Time
}

// blamesUser records an outcome, and reports whether it is a failure that only the call's user has had. The caller holds Registry.mu.
func (l *lease) blamesUser(f *feedback, now time.Time) bool {
	m, call := l.member, l.want.Call
	if call == nil || !m.static {
		return false
	}
	if f.verdict == success {
		m.users.Served(call.User)
	}
	unavailablePage := f.verdict == outage && f.responded && call.Plain
	if mayBeOwn := f.verdict == failure || unavailablePage; !mayBeOwn || m.health.down() {
		return false
	}
	if shared := m.users.Failed(call.User, f.broken || unavailablePage, now); shared {
		return false
	}
	if s := &m.suspicion; m.users.Avoided(call.User, now) {
		s.failedCall, s.user = l.failedCall(true), call.User
		if len(m.modelNames()) > 1 && !m.quotas.use(call, now).served { // the user may have chosen a model that does not fit in memory
			s.model = ""
		}
		l.registry.wakeChecks()
	}
	return true
}

// confirmation returns the probe that tests a member's suspicion. The caller holds r.mu.
func (r *Registry) confirmation(id string, m *member, now time.Time) func(context.Context) {
	s := m.suspicion
	m.suspicion = suspicion{dueAt: now.Add(minProbeInterval)}
	pr := &probe{check: newCheck(id, m, s.call), failed: s.failedCall, timeout: probeTimeout, inService: true}
	return func(ctx context.Context) {
		result := r.infer(ctx, pr)
		if result == responding && r.failsAtRoot(ctx, pr.check) {
			result = failing
		}
		if ctx.Err() != nil {
			return
		}
		r.finish(pr.check, func(m *member, now time.Time) {
			switch {
			case result == working:
				m.users.Served(s.user)
			case result == failing && m.users.Failing() && !m.health.down():
				m.reputation.score = downScore
				m.health.fail(false, now, now)
				r.scheduleProbe(m, s.failedCall, now)
			}
		})
	}
}

func (r *Registry) failsAtRoot(ctx context.Context, c *check) bool {
	out, _ := r.send(ctx, c, dispatch.Call{Method: http.MethodHead, Timeout: listTimeout})
	return out.Class != "" || out.Status >= http.StatusInternalServerError && out.Status != http.StatusNotImplemented
}
