package pool

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file connects the members to package outlier, which has the policy. The circuit breaker reacts to consecutive failures within
// milliseconds, and one success closes it. An ejection takes seconds of evidence, and so outlasts a passed health check.

// maxPeers limits the members with which one is compared at a time.
const maxPeers = 4

// comparesMembers reports whether a call is one that each member should serve equally well.
func (p *pool) comparesMembers(call *placement.Call) bool {
	return call != nil && call.Kind != nil && len(p.members) > 1 && !p.servesModels && !call.NamesState()
}

func (m *member) failing(now time.Time) bool { return m.outlier.State(now) == outlier.Failing }

// precedes reports whether other is a standby for m.
func (m *member) precedes(other *member) bool {
	if m.backend.SpillAfter != other.backend.SpillAfter {
		return m.backend.SpillAfter < other.backend.SpillAfter
	}
	return isLocal(m) && !isLocal(other)
}

// standsBy reports whether a member gets only what a healthy one leaves, which is no fair sample.
func (p *pool) standsBy(m *member, now time.Time) bool {
	return slices.ContainsFunc(p.members, func(other *member) bool {
		return other.precedes(m) && other.up(now) && other.outlier.State(now) == outlier.Healthy
	})
}

// mayRelieve reports whether a member may get the calls of an outlier. A standby with an API key may charge for them.
func (m *member) mayRelieve(now time.Time) bool {
	mayCharge := m.backend.SpillAfter > 0 && m.backend.APIKey != ""
	return m.up(now) && !mayCharge && !m.outlier.State(now).Ejected()
}

func (p *pool) peersOf(m *member, now time.Time) (peers []*outlier.Backend) {
	if p.standsBy(m, now) {
		return nil
	}
	for _, other := range p.members {
		if other != m && other.mayRelieve(now) {
			peers = append(peers, &other.outlier)
		}
	}
	if len(peers) > maxPeers {
		rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	}
	return peers[:min(len(peers), maxPeers)]
}

// sampleTime returns the outlier.Sample.Took of a request, or 0 if it was rejected or is a matter for the circuit breaker.
func (l *lease) sampleTime(out *dispatch.Outcome) time.Duration {
	broke := out.Class == job.ConnClosed || out.Class == job.ConnReset
	switch unavailable := out.Status == http.StatusServiceUnavailable; {
	case l.pool.sticky && !out.Throttled && (unavailable || broke): // see keepsUsers
		return outlier.Failed
	case out.Throttled, unavailable:
		return 0
	case out.Status >= http.StatusInternalServerError:
		return outlier.Failed
	case out.Status >= http.StatusMultipleChoices: // a broken backend's quick 404 or redirect would make the good ones look slow
		return 0
	case l.pool.sticky: // a delay does not justify the loss of a session
		return time.Nanosecond
	case !l.answeredAt.IsZero():
		return max(l.answeredAt.Sub(out.StartedAt), time.Nanosecond)
	case out.Class == job.Timeout, out.Canceled() && out.Took >= minHang:
		return out.Took
	}
	return 0
}

// recordSample adds an outcome to the evidence about outliers. The caller holds Registry.mu.
func (l *lease) recordSample(out *dispatch.Outcome, now time.Time) {
	p, m, call := l.pool, l.member, l.want.Call
	took := l.sampleTime(out)
	if took == 0 || !p.comparesMembers(call) {
		return
	}
	if x := l.crossing; x != nil && x.node != nil {
		m.outlier.RoundTrip = x.node.RoundTrip
	}
	m.tooSlow = l.answeredAt.IsZero() || took > bearableTime
	before := m.outlier.State(now)
	sample := outlier.Sample{
		User: xxhash.Sum64String(call.User), Kind: call.Kind.ID, Parent: call.Kind.ParentID(), Page: call.Subject, Took: took, Ended: now,
	}
	p.outliers.Record(&m.outlier, sample, func() []*outlier.Backend { return p.peersOf(m, now) })
	switch after, log := m.outlier.State(now), l.registry.cfg.Logger; {
	case after.Ejected() && !before.Ejected():
		log.Warn("backend serves far worse than another; moving its traffic", "pool", call.Pool, "member", m.id, "failing", m.failing(now))
	case before.Ejected() && !after.Ejected():
		log.Info("backend passed its trials; returning its traffic", "pool", call.Pool, "member", m.id)
	}
}

// withoutFailing removes the members that are ejected for their errors, if another one is up.
func (p *pool) withoutFailing(members []*member, call *placement.Call, now time.Time) []*member {
	if p.outliers.Calm(now) || !p.comparesMembers(call) {
		return members
	}
	return withoutAvoided(members, now, func(m *member) bool { return m.failing(now) && !m.holdsSession(call) })
}

// steer returns the members that a call prefers to its candidates, or nil. It waits for none of them, so a slow member still gets the
// calls for which the others have no room. sampled is the member that the call is a trial of, or is diverted from.
func (p *pool) steer(want worker.Choice, candidates []*member, now time.Time) (preferred []*member, sampled *member) {
	call := want.Call
	if p.outliers.Calm(now) || !p.comparesMembers(call) {
		return nil, nil
	}
	capable := p.capable(call, now)
	own := capable
	if p.sticky {
		own = stickyCandidates(capable, want, now)
	}
	for _, m := range own {
		if call.Attempts > 0 || !p.outliers.Wants(&m.outlier, call.Kind.ID, call.Repeatable, now) || p.standsBy(m, now) {
			continue
		}
		if m.outlier.State(now).Ejected() {
			if m.slots.inFlight == 0 && m.weight(now) > 0 && !m.awaitsProbe() {
				return []*member{m}, m
			}
			continue
		}
		others := filter(capable, func(o *member) bool { return o.mayRelieve(now) && o.outlier.State(now) == outlier.Healthy })
		onlyStandbys := len(others) > 0 && len(filter(others, m.precedes)) == len(others)
		if onlyStandbys && call.StickyCookie == "" {
			return others, m
		}
	}
	if slices.ContainsFunc(candidates, func(m *member) bool { return m.outlier.State(now) == outlier.Slow }) {
		return p.preferredBesideSlow(candidates, now), nil
	}
	return nil, nil
}

// bearableTime is the longest response with which a slow member keeps a share.
const bearableTime = 2 * time.Second

// preferredBesideSlow returns the members that relieve a slow one. Among equals, however, a member that is bearably slow keeps half
// of its even share, because the quick one may be broken, and serve a welcome page for every URL.
func (p *pool) preferredBesideSlow(candidates []*member, now time.Time) []*member {
	relieves := func(m *member) bool { return m.mayRelieve(now) }
	equals := cheapest(filter(candidates, func(m *member) bool { return isLocal(m) && m.up(now) }))
	if p.picks%2 == 0 && slices.ContainsFunc(equals, relieves) {
		if m := equals[p.picks/2%len(equals)]; m.outlier.State(now) == outlier.Slow && !m.tooSlow {
			return []*member{m}
		}
	}
	return filter(candidates, relieves)
}
