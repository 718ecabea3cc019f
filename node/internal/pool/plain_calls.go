package pool

import (
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// This file has the rules for plain calls, and connects the members to refusals.Subjects.

// refusalOfPlain is refusalIn for a plain call. Only a member that lacks the call's session or refuses its own API key passes it on.
func (l *lease) refusalOfPlain(out *dispatch.Outcome) modelapi.Refusal {
	// MCP prescribes 404 for an unknown session. Many servers send 400, which may also mean that the message is invalid.
	l.lacksState = out.Status == http.StatusNotFound
	mayLackSession := l.lacksState || out.Status == http.StatusBadRequest
	switch {
	case l.want.Call.NamesState() && mayLackSession:
		return modelapi.UnknownID
	case l.backend.APIKey == "":
		return modelapi.NoRefusal
	}
	return l.refusalOfAccount(modelapi.RefusalOf(out.Status, out.Header, out.Body), out)
}

// lostSessions reports whether the search for a call's session skips a member, because its process has ended. The client then gets
// another member's 404, which makes it start a new session. With hold_while_down, it waits for the member.
func (l *lease) lostSessions(m *member) bool {
	gone := m.stopped && m.health.down()
	return gone && l.want.Call.Plain && l.holdFor == 0
}

// allowMaintenancePage keeps a site's 503 from delaying the next visitors, who should see that page, and the site as soon as it is back.
// Its Retry-After applies to the call alone, and the last member that is up stays healthy. The caller holds Registry.mu.
func (l *lease) allowMaintenancePage(f *feedback, now time.Time) {
	if l.want.Call == nil || !l.want.Call.AtPort || !f.responded {
		return
	}
	f.retryAfter = 0
	isOtherUp := func(m *member) bool { return m != l.member && m.up(now) }
	if f.verdict == outage && !f.down && !slices.ContainsFunc(l.pool.members, isOtherUp) {
		f.verdict = inconclusive
	}
}

// subject returns the subject of the lease's call, or 0 if it has none.
func (l *lease) subject() uint32 {
	if l.want.Call == nil {
		return 0
	}
	return l.want.Call.Subject
}

// mayBeSubjectsFault reports whether an outcome is a failure that the call's subject may have caused.
func (l *lease) mayBeSubjectsFault(f *feedback) bool {
	if f.verdict == success || f.verdict == inconclusive {
		return false
	}
	return l.subject() != 0 && !f.broken && !l.member.health.down()
}

// concernsOnlySubject reports whether an outcome is a failure that says nothing about the member's other calls. The caller holds
// Registry.mu.
func (l *lease) concernsOnlySubject(f *feedback, now time.Time) bool {
	if !l.mayBeSubjectsFault(f) {
		return false
	}
	run := l.member.subjects.RunWith(l.subject(), now)
	switch {
	case f.verdict == pressure:
		return !run.Widespread()
	case f.verdict == outage && run.Widespread():
		return false
	}
	doesBetter := func(other *member) bool { return other != l.member && other.up(now) && run.WorseThan(&other.subjects) }
	return l.want.Call.NamesState() || !slices.ContainsFunc(l.pool.members, doesBetter)
}

// recordForSubject adds an outcome to the member's evidence about subjects. The caller holds Registry.mu.
func (l *lease) recordForSubject(f *feedback, now time.Time) {
	subjects := &l.member.subjects
	switch {
	case f.down:
	case f.verdict == success:
		subjects.Served(l.subject(), now)
	case !l.mayBeSubjectsFault(f):
	case f.verdict == pressure: // the member's quota pauses the subject
		subjects.Rejected(l.subject(), now)
	case f.verdict == outage:
		subjects.Failed(l.subject(), max(f.retryAfter, connectInterval), now)
	default:
		subjects.Failed(l.subject(), f.retryAfter, now)
	}
}

// withoutAvoided removes the members that a call avoids after failures, if another one is up.
func withoutAvoided(members []*member, now time.Time, avoided func(*member) bool) []*member {
	others := filter(members, func(m *member) bool { return !avoided(m) })
	if len(others) == len(members) || allDown(others, now) {
		return members
	}
	return others
}

// waitsForSubject reports whether a call waits for a reason that does not apply to the calls behind it.
func (p *pool) waitsForSubject(call *placement.Call, now time.Time) bool {
	return call.Subject != 0 && slices.ContainsFunc(p.members, func(m *member) bool {
		q := m.quotas.find(call, now)
		return m.subjects.Avoided(call.Subject, now) || q != nil && q.SubjectWait(&call.Demand, now) > 0
	})
}
