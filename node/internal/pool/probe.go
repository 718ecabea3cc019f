package pool

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/healthcheck"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A static member that is down gets no call that another member can serve, until it passes a probe. A probe has two steps:
//
//  1. The member must respond, at its health path, to a fetch of its model list or else to HEAD. That suffices if it had refused
//     connections.
//  2. If it had accepted a call and then failed, it must run that call's model for one token.
//
// If the second step is not possible, as in an API without models, the member gets one call at a time until one succeeds.
const (
	// connectInterval is the time between the probes of a member that does not respond. They cost it nothing.
	connectInterval = 500 * time.Millisecond
	// The time between the probes of a member that responds and fails doubles from minProbeInterval to maxProbeInterval.
	minProbeInterval, maxProbeInterval = time.Second, 30 * time.Second
	// probeTimeout limits the second step. The interval is added, so that a slow member passes in the end.
	probeTimeout = 10 * time.Second
)

// failedCall describes the failure after which a member is marked unhealthy.
type failedCall struct {
	call     *sampleCall // nil if no route's call has failed
	model    string      // the member's name for it, or ""
	accepted bool        // the member had accepted the connection
}

// probeState is the state of the probes of a member.
type probeState struct {
	failedCall
	dueAt    time.Time
	interval time.Duration // of the second step; it keeps growing if the member fails again soon after a probe
	// passed is set if the member responds, and only a call can show whether it works.
	passed bool
}

// awaitsProbe reports whether the member is down until it passes a probe. A call that finds an API key still refused moves on
// unharmed, so that needs no probe.
func (m *member) awaitsProbe() bool {
	failed := m.health.down() && m.health.refusal == modelapi.NoRefusal
	return failed && !m.probe.passed && m.isLocalBackend()
}

// probeAfter schedules a probe if the outcome of a lease has started or prolonged a static member's cooldown. The caller holds r.mu.
func (r *Registry) probeAfter(l *lease, out dispatch.Outcome, before health, now time.Time) {
	m := l.member
	if !m.health.down() {
		m.probe.failedCall = failedCall{} // holds a client's credentials
		return
	}
	sameCooldown := before.down() && m.health.since.Equal(before.since)
	if !m.static || sameCooldown {
		return
	}
	f := l.failedCall(out.Status != 0 || out.MaybeExecuted)
	if before.down() && !m.probe.passed { // the probes are under way, and a call was sent because no member is up
		if f.accepted {
			m.probe.failedCall = f
		}
		return
	}
	r.scheduleProbe(m, f, now)
}

func (l *lease) failedCall(accepted bool) failedCall {
	f := failedCall{accepted: accepted}
	if call := l.want.Call; call != nil && !call.AtPort { // a probe must not keep or use a visitor's cookies
		f.call = newSampleCall(l.calledPath(), l.clientHeaders)
		f.model = cmp.Or(l.backend.Models[call.Model], call.Model)
	}
	return f
}

// scheduleProbe schedules the first probe of a cooldown. The caller holds r.mu.
func (r *Registry) scheduleProbe(m *member, f failedCall, now time.Time) {
	m.users, m.suspicion = refusals.Users{}, suspicion{} // the failures were the member's
	s := &m.probe
	if now.Sub(s.dueAt) > 2*maxProbeInterval {
		s.interval = 0
	}
	s.failedCall, s.passed = f, false
	r.delayProbe(s, f.accepted && f.model != "", now)
}

// delayProbe schedules the next probe. The caller holds r.mu.
func (r *Registry) delayProbe(s *probeState, runsModel bool, now time.Time) {
	wait := connectInterval
	if runsModel {
		s.interval = backoff.Next(s.interval, minProbeInterval, maxProbeInterval)
		wait = s.interval
	}
	s.dueAt = now.Add(wait)
	time.AfterFunc(wait, r.wakeChecks)
}

// probe is one probe of a member.
type probe struct {
	*check
	failed    failedCall
	fetchList bool
	timeout   time.Duration
	mayBeBusy bool // the member responds to calls, so a timeout proves nothing
}

// newProbe returns the next probe of a member. The caller holds Registry.mu.
func newProbe(id string, p *pool, m *member) *probe {
	call := cmp.Or(m.discovery.call, m.probe.call)
	m.discovery.call = nil
	m.probe.call = cmp.Or(m.probe.call, call)
	return &probe{
		check: newCheck(id, m, call), failed: m.probe.failedCall,
		fetchList: p.servesModels && m.learnsModels(), timeout: probeTimeout + m.probe.interval,
	}
}

// probeResult is what a probe has found out about a member.
type probeResult uint8

const (
	silent probeResult = iota
	failing
	responding // only a call can show more
	working
)

func (r *Registry) runProbe(ctx context.Context, pr *probe) {
	var list listResult
	if pr.fetchList { // a server may return with other models
		list = r.fetchList(ctx, pr.check)
	}
	result := silent
	if r.responds(ctx, pr, list.status) {
		result = r.infer(ctx, pr)
	}
	if ctx.Err() != nil {
		return
	}
	r.finish(pr.check, func(m *member, now time.Time) {
		if pr.fetchList {
			m.applyList(&list, pr.check, now)
		}
		// A health path that has shown the failure also shows the recovery. A trial with one call would split a sticky user's calls.
		if result == responding && (m.checks.failed || r.sticky[pr.pool]) {
			result = working
		}
		m.checks.failed = m.checks.failed && result != working
		switch {
		case !m.awaitsProbe(): // a call has succeeded meanwhile
		case result == working:
			m.health, m.reputation, m.probe.failedCall = health{probing: m.health.probing}, newReputation(), failedCall{}
		case result == responding:
			m.probe.passed, m.probe.failedCall = true, failedCall{}
		default:
			r.delayProbe(&m.probe, result == failing, now)
		}
	})
}

// responds is the first step of a probe. listStatus is that of the fetch of the model list, or 0.
func (r *Registry) responds(ctx context.Context, pr *probe, listStatus int) bool {
	if pr.backend.HealthPath != "" {
		return r.checkHealth(ctx, pr.check, healthcheck.Timeout).OK()
	}
	if pr.fetchList && listStatus < http.StatusInternalServerError {
		return listStatus != 0
	}
	return r.checkHealth(ctx, pr.check, listTimeout).OK()
}

// infer is the second step of a probe.
func (r *Registry) infer(ctx context.Context, pr *probe) probeResult {
	f := pr.failed
	if !f.accepted {
		return working
	}
	if f.model == "" {
		return responding
	}
	path, _ := modelapi.WithModel(f.call.path, nil, f.model)
	for _, body := range modelapi.ProbeBodies(path, f.model) {
		out, sig := r.send(ctx, pr.check, dispatch.Call{Method: http.MethodPost, URL: path, Body: body, Timeout: pr.timeout})
		busy := out.Class == job.Timeout || sig.QueueFull
		switch {
		case pr.mayBeBusy && busy:
			return responding
		case out.Class != "", out.Status >= http.StatusInternalServerError:
			return failing
		case out.Status == http.StatusOK && !sig.Failed:
			return working
		}
	}
	return responding
}
