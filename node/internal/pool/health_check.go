package pool

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/pool/healthcheck"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file repeats the first step of a probe while a member is in use. Package healthcheck has the policy. A check only marks a member
// as down, and the probes of probe.go bring it back.

// checkState is the state of a member's health checks.
type checkState struct {
	healthcheck.State
	// unanswered holds the plain calls whose response has not begun.
	unanswered map[*lease]struct{}
	// failed is set while the member is down because of its health path or its root. Successful calls do not end that.
	failed bool
	// rootSuspect is set if a rootCheck is wanted. It does not start before rootDueAt.
	rootSuspect bool
	rootDueAt   time.Time
	// The failures of a sticky member since its latest success.
	rootFailures, callFailures failureStreak
}

// trackUnanswered adds a plain call to those that the checks protect. The caller holds Registry.mu.
func (l *lease) trackUnanswered() {
	m, call := l.member, l.want.Call
	ownSite := call.Web && m.static && m.backend.APIKey == ""
	l.checked = ownSite || call.Plain && m.backend.HealthPath != ""
	if !l.checked {
		return
	}
	l.hasOthers = len(l.pool.members) > 1 || m.backend.DNS // the name may get another address
	if m.checks.unanswered == nil {
		m.checks.unanswered = make(map[*lease]struct{})
	}
	m.checks.unanswered[l] = struct{}{}
}

// noteAnswer records the start of the call's response. The caller holds Registry.mu.
func (l *lease) noteAnswer(now time.Time) {
	l.answeredAt = now
	l.member.checks.Answered(now)
	delete(l.member.checks.unanswered, l)
}

func (m *member) checkDue(now time.Time) bool {
	if m.backend.HealthPath != "" {
		return m.checks.Due(now)
	}
	for l := range m.checks.unanswered {
		if m.checks.DueFor(l.sendAt, now) {
			return true
		}
	}
	return false
}

// startHealthChecks starts the checks that are due in a pool. The caller holds r.mu.
func (r *Registry) startHealthChecks(ctx context.Context, id string, p *pool, wg *sync.WaitGroup, now time.Time) {
	p.removed = slices.DeleteFunc(p.removed, func(m *member) bool { return len(m.checks.unanswered) == 0 })
	for _, m := range slices.Concat(p.members, p.removed) {
		if m.checkDue(now) {
			m.checks.Start(now)
			c := newCheck(id, m, nil)
			wg.Go(func() { r.runHealthCheck(ctx, c, now) })
		}
	}
}

func (r *Registry) runHealthCheck(ctx context.Context, c *check, started time.Time) {
	result := r.checkHealth(ctx, c, healthcheck.Timeout)
	var verdict healthcheck.Verdict
	r.update(c.pool, func(p *pool, now time.Time) {
		verdict = c.member.checks.End(result, now)
		p.passedCheck = p.passedCheck || result.OK()
	})
	r.finish(c, func(m *member, now time.Time) {
		failing := verdict == healthcheck.Failing && m.backend.HealthPath != ""
		m.checks.failed = failing || m.checks.failed && m.awaitsProbe()
		switch {
		case m.awaitsProbe():
		case failing:
			m.health.fail(false, started, now)
			r.scheduleProbe(m, failedCall{}, now)
		case verdict == healthcheck.Silent:
			m.health.hang(started)
			r.scheduleProbe(m, failedCall{}, now)
		}
	})
	if verdict == healthcheck.Silent {
		r.update(c.pool, func(p *pool, now time.Time) { p.moveUnanswered(c.member, now) })
	}
}

// failsCheck judges the status of a health request. Without a health path a 500 passes, because many servers have no page at their root.
func failsCheck(status int, path string) bool {
	gatewayError := status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
	return gatewayError || status >= http.StatusInternalServerError && path != ""
}

// checkHealth sends one health request.
func (r *Registry) checkHealth(ctx context.Context, c *check, timeout time.Duration) healthcheck.Result {
	out, sig := r.sendHealthRequest(ctx, *c, c.backend.HealthPath, timeout)
	c.answered = c.answered || out.Status != 0
	switch {
	case failsCheck(out.Status, c.backend.HealthPath):
		return healthcheck.Failed
	case out.Status != 0 && sig.Throttled:
		return healthcheck.RateLimited
	case out.Status != 0:
		return healthcheck.Passed
	case !sig.Failed:
		return healthcheck.Inconclusive
	case out.Class == job.Timeout, out.Class == job.ConnectTimeout:
		return healthcheck.TimedOut
	}
	return healthcheck.Unreachable
}

// moveUnanswered ends the safe requests at a silent member that another member can take. The caller holds Registry.mu.
func (p *pool) moveUnanswered(m *member, now time.Time) {
	mayBeBusy := m.backend.HealthPath == "" && !slices.Contains(p.removed, m)
	for l := range m.checks.unanswered {
		if mayBeBusy && now.Sub(l.sendAt) < healthcheck.BusyTime {
			continue
		}
		if l.move != nil && !l.moved && !l.lastResort(now) && p.anotherIsUp(m, now) {
			l.moved = true
			go l.move()
		}
	}
}
