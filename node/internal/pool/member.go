package pool

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/models/refusals"
	"github.com/aquifer-fleet/aquifer/node/internal/models/residency"
	"github.com/aquifer-fleet/aquifer/node/internal/models/stall"
	"github.com/aquifer-fleet/aquifer/node/internal/pool/outlier"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

const (
	// missedHeartbeats is the number of heartbeat intervals after which a silent member is evicted.
	missedHeartbeats = 3
	// limitIncrease is the factor by which each success raises a limit that the member no longer asks for.
	limitIncrease = 1.1
)

// member is one backend of a pool.
type member struct {
	id, address   string
	capacity      float64 // requests per second from all nodes together
	interval      time.Duration
	lastHeartbeat time.Time
	reputation    reputation
	health        health
	hold          hold.State // see hold_while_down.go
	slots         slots
	static        bool   // listed by a route: it has no heartbeat and no declared rate, and is never evicted
	paused        bool   // by an operator
	answered      bool   // it has responded to a request of this node
	stopped       bool   // it has refused the connection of its latest call
	seed          uint64 // hash of id
	tag           string // its name in a sticky cookie
	// backend is the route's entry for a static member, and zero for any other.
	backend routing.Backend
	account issuers.Account
	models  modelSet
	quotas  memberQuotas
	limits  quota.Configured
	cache   promptcache.Backend
	loaded  residency.Server
	server  serverState
	calls   int64 // the calls of routes that got a status below 400

	hostLimiter *hostlimit.Limiter // nil for a region
	sender      *hostlimit.Sender  // likewise

	outlier     outlier.Backend
	tooSlow     bool // its latest outlier sample had no response within bearableTime
	stalls      stall.Server
	refusals    refusals.Backend
	subjects    refusals.Subjects
	users       refusals.Users
	suspicion   suspicion
	lastRefusal string // the status and the error code of the latest refusal in refusals, for the log

	region *region // nil unless the member stands for another region
	// blockedAt is when a call that has not spilled last found no room, unless such a call has started since.
	blockedAt time.Time

	discovery discovery
	probe     probeState
	checks    checkState
	traffic   traffic
	checking  bool // a fetch of the model list or a probe is running

	// limit is a rate below capacity that the member's responses have imposed, or 0. Successes raise it after limitUntil.
	limit      float64
	limitUntil time.Time
	lastCut    time.Time // when pressure last halved the limit
	// pausedUntil is the end of the member's Retry-After.
	pausedUntil time.Time
	// respondedAt is the end of the latest request that got a response.
	respondedAt time.Time

	// debt is the fraction of its last pick that the member has not yet earned. debt/weight is its position in virtual time.
	debt float64
	// lastSend is the time of the latest request that was granted. It may be in the future.
	lastSend time.Time
}

// allowed returns the most requests per second that the member may get from all nodes together.
func (m *member) allowed() float64 {
	if m.limit > 0 {
		return min(m.limit, m.capacity)
	}
	return m.capacity
}

// weight returns the member's share of the pool, in requests per second.
func (m *member) weight(now time.Time) float64 {
	if m.paused || now.Before(m.pausedUntil) {
		return 0
	}
	return m.allowed() * m.reputation.score
}

// sendInterval returns the least time between two requests of this node.
func (m *member) sendInterval(share targets.PoolShare) time.Duration {
	return seconds(float64(share.Nodes) / share.Rate / m.allowed())
}

// wait returns the time until this node may send the member another request.
func (m *member) wait(share targets.PoolShare, now time.Time) time.Duration {
	return max(m.lastSend.Add(m.sendInterval(share)).Sub(now), 0)
}

// silent reports whether the member has missed too many heartbeats.
func (m *member) silent(now time.Time) bool {
	return !m.static && now.Sub(m.lastHeartbeat) > missedHeartbeats*m.interval
}

// verdict is what an attempt says about a member.
type verdict uint8

const (
	// inconclusive means that the attempt ended for a reason within the node, or because of the client's account.
	inconclusive verdict = iota
	success
	// pressure means that the member is healthy and asks for fewer requests.
	pressure
	// failure means that the request has failed, for which the member or the job may be the cause.
	failure
	// outage means that the member takes no requests.
	outage
)

// feedback is the outcome of one attempt at a member.
type feedback struct {
	verdict       verdict
	started       time.Time
	retryAfter    time.Duration // 0 if the member asked for no pause
	rps           float64       // the rate that the member asked for, or 0
	maxConcurrent int           // the concurrency limit that the member asked for, or 0
	hintTTL       time.Duration // how long rps and maxConcurrent apply
	broken        bool          // the connection ended before the response did
	suspect       bool          // worker.Choice.Suspect
	lastResort    bool          // no other member is left for the request
	responded     bool          // a response has begun, with more than headers and opening events
	abandoned     bool          // the node or its client stopped waiting for that
	overQuota     bool          // a rejection that the reported limits of one API key and model explain
	down          bool          // the member counts as down, so no subject or user is to blame
	silentForUser bool          // the member sent no output during the call, which its user may have caused
	keepsUsers    bool          // see lease.keepsUsers
	scope         scope
}

// scope says which calls a failure concerns.
type scope uint8

const (
	allCalls scope = iota
	oneSubject
	oneUser
)

// seemsHung reports whether a static member has responded to no call during an abandoned one. No missed heartbeat reveals that it hangs,
// and the retries of its conversations would return to it.
func (m *member) seemsHung(f *feedback, now time.Time) bool {
	unresponsive := now.Sub(f.started) >= minHang && m.respondedAt.Before(f.started)
	return m.static && f.abandoned && unresponsive
}

// observe updates the member from an attempt and reports whether the member must be evicted.
func (m *member) observe(f feedback, now time.Time) (evict bool) {
	if f.responded {
		m.respondedAt, m.answered = now, true
		m.checks.Answered(now)
	}
	if m.seemsHung(&f, now) {
		m.health.hang(now)
		return false
	}
	if f.verdict == inconclusive {
		return false
	}
	// A route has clients with their own API keys. The wait in a 429 may apply to one of them only.
	backendPressure := m.static && f.verdict == pressure
	pausesAll := f.retryAfter > 0 && f.scope == allCalls && !backendPressure
	if until := now.Add(f.retryAfter); pausesAll && until.After(m.pausedUntil) {
		m.pausedUntil = until
	}
	m.adjustLimit(f, now)
	m.slots.observe(f, now)
	mayCoolDown := !f.lastResort && !f.overQuota
	switch {
	case f.scope != allCalls, m.checks.failed, f.keepsUsers:
	case f.verdict == success:
		if m.static && m.health.down() { // no heartbeat has raised the score meanwhile
			m.reputation = newReputation()
		}
		m.reputation.succeed()
		m.health.succeed(now)
	case backendPressure && mayCoolDown: // the member has no rate that could be lowered
		m.health.fail(true, f.started, now)
	case f.verdict == outage, f.verdict == failure && !f.suspect:
		evict = m.reputation.fail(now) && !m.static
		severe := f.verdict == outage || f.broken
		if severe || m.reputation.score <= downScore {
			m.health.fail(false, f.started, now)
		}
	}
	return evict
}

func (m *member) adjustLimit(f feedback, now time.Time) {
	lowersRate := f.verdict == pressure && !m.static
	switch {
	case f.rps > 0:
		m.limit, m.limitUntil = f.rps, now.Add(f.hintTTL)
	case lowersRate && f.started.After(m.lastCut): // attempts that were in flight together halve the limit once
		m.limit, m.lastCut = max(m.allowed()/2, pace.MinRPS), now
	case f.verdict == success && !now.Before(m.limitUntil):
		m.limit *= limitIncrease
	}
	if m.limit >= m.capacity {
		m.limit = 0
	}
}
