package keylookup

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// lookupTimeout is how long a submission waits for a peer that can hold its key, and is slow but not silent. It is half of the
	// time that a forwarding node waits for the submission.
	lookupTimeout = 5 * time.Second
	// announceTimeout is how long a submission waits for the other peers.
	announceTimeout = 250 * time.Millisecond
	// copyTTL is how long the copy of a peer's summary saves lookups, from the start of the probe that updated it.
	copyTTL = 10 * time.Second
	// A silent peer is given up after maxSilence, which outlasts the stalls of an overloaded machine. It must also have missed
	// maxMissedProbes, so that a stall of this node does not count.
	maxSilence      = time.Minute
	maxMissedProbes = 10
	// maxMissedDials is how many probes a peer must miss before a connect timeout counts like a refused connection.
	maxMissedDials = 2
)

// health is what the latest requests say about a peer.
type health int

const (
	responsive health = iota
	// slow means that the peer has missed announceTimeout. Only the tenants that it can hold wait for it.
	slow
	// silent means that the peer has missed lookupTimeout, cannot read its store or cannot be asked. The keys that it can hold are unknown.
	silent
	// abandoned means that the peer has been silent for maxSilence. It is skipped.
	abandoned
	// down means that no process serves lookups at the peer's address. It is skipped.
	down
)

// peer is this node's knowledge of another member.
type peer struct {
	id   string
	wake chan struct{} // capacity 1; requests a probe
	// hasOurSummary is set once the peer has fetched this process's summary.
	hasOurSummary atomic.Bool
	// servedAt is the start of the latest probe that found the peer running and not draining, in Unix ns.
	servedAt atomic.Int64
	// lastGroup is closed when the next group of lookups may be sent.
	lastGroup atomic.Pointer[<-chan struct{}]

	mu sync.Mutex // guards the fields below
	// tenants is a copy of the peer's summary. While it is nil, the peer can hold any tenant.
	tenants    filter
	at         cursor
	validUntil time.Time
	// agreed is this node's member list at the last probe, if the peer had the same one.
	agreed *memberList
	// announced lists the tenants that the peer has announced since the last probe began. That probe's update may lack them.
	announced []tenant

	contact contact
	former  bool // the member list lacks the peer

	health health
	// failedAt is when the peer stopped responding, and missed counts the probes that have failed since.
	failedAt time.Time
	missed   int
	unasked  bool // that of the latest outcome
	// oneWay means that the peer sends requests but accepts no connections. Each of its requests would otherwise restart the wait for it.
	oneWay bool
}

func newPeer(id string) *peer {
	return &peer{id: id, wake: make(chan struct{}, 1), contact: contact{seenAt: time.Now()}}
}

// step is what a submission does about one peer.
type step int

const (
	skip    step = iota
	inform       // send the lookup, but go on without a response
	require      // send the lookup, and wait for the response
	unknown      // the peer can hold the key, and does not respond
)

// stepFor returns the step for a key of tenant t. announce is true if the peer should get the lookup even if it cannot hold the key.
func (p *peer) stepFor(t tenant, announce bool, now time.Time) step {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch holds := p.canHoldLocked(t); {
	case p.health >= abandoned:
		return skip
	case holds && p.health == silent:
		return unknown
	case p.outOfContactLocked(now):
		return unknown
	case holds:
		return require
	case (announce || now.After(p.validUntil)) && p.worthInformingLocked(now):
		return inform
	default:
		return skip
	}
}

// outOfContactLocked reports whether this node can neither ask the peer nor rely on having received its announcements.
func (p *peer) outOfContactLocked(now time.Time) bool {
	return p.unasked && now.Sub(p.contact.seenAt) > copyTTL
}

func (p *peer) canHold(t tenant) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.canHoldLocked(t)
}

func (p *peer) canHoldLocked(t tenant) bool { return p.tenants == nil || p.tenants.has(t) }

// copyHas reports whether there is a copy that has the tenant, and whether the copy is valid.
func (p *peer) copyHas(t tenant, now time.Time) (has, valid bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tenants != nil && p.tenants.has(t), !now.After(p.validUntil)
}

// agreesOn reports whether the peer responds, and had the member list m when it last updated the copy. The copy then has all tenants
// that the peer announced to the witnesses of an earlier list.
func (p *peer) agreesOn(m *memberList, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.agreed == m && p.health == responsive && !now.After(p.validUntil)
}

func (p *peer) worthInforming(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.worthInformingLocked(now)
}

// worthInformingLocked reports whether the peer is likely to respond within announceTimeout. A timeout that has just happened
// proves nothing, because this node may have been the one that stalled.
func (p *peer) worthInformingLocked(now time.Time) bool {
	return p.health == responsive || p.health < abandoned && now.Sub(p.failedAt) < announceTimeout
}

// addTenants records that the peer has, or is about to have, jobs of the tenants.
func (p *peer) addTenants(tenants ...tenant) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.announced = append(p.announced, tenants...)
	if p.tenants != nil {
		p.tenants.add(tenants...)
	}
}

// beginProbe returns the version of the copy.
func (p *peer) beginProbe() cursor {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.announced = nil
	return p.at
}

// apply updates the copy with the response to a probe that started at began, with the member list m. It reports whether the copy is
// now valid.
func (p *peer) apply(u *update, began time.Time, m *memberList) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case len(u.Filter) == filterBytes:
		p.tenants = u.Filter
		p.tenants.add(p.announced...)
	case u.At.Generation != 0 && u.At.Generation == p.at.Generation:
		p.tenants.add(u.Added...)
	default: // the peer has restarted, and is scanning its store
		p.validUntil = time.Time{}
		return false
	}
	p.at, p.validUntil = u.At, began.Add(copyTTL)
	p.agreed = nil
	if u.Members == m.digest {
		p.agreed = m
	}
	return true
}

func (p *peer) hasCopy() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.tenants != nil
}

func (p *peer) cloneTenants() filter {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.tenants)
}

// setBorrowed uses another member's copy if this node has none. That copy is never valid, so it saves no lookup.
func (p *peer) setBorrowed(f filter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tenants == nil && len(f) == filterBytes {
		p.tenants = f
		p.tenants.add(p.announced...)
	}
}

// record updates the peer's health with the outcome of a request, and returns the health before and after.
func (p *peer) record(o outcome, probe bool, now time.Time) (before, after health) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, after = p.health, o.health
	p.unasked, p.oneWay = o.unasked, p.oneWay && after != responsive
	if p.outOfContactLocked(now) { // the peer's next request restores the contact, but not the missed announcements
		p.tenants, p.at = nil, cursor{}
	}
	if before == responsive || before == down && !o.unsent || o.unasked {
		p.failedAt, p.missed = now, 0
	}
	if probe {
		p.missed++
	}
	switch {
	case after == responsive || after == down || o.unasked:
	case o.unsent && (before == down || p.oneWay || p.missed >= maxMissedDials):
		after = down
	case p.missed >= maxMissedProbes && now.Sub(p.failedAt) >= maxSilence:
		after = abandoned
	case before != down:
		after = max(before, after)
	}
	if p.health = after; before == responsive && after != responsive {
		p.requestProbe()
	}
	return before, after
}

// markSeen records a request from the peer. That ends the state down, but not a timeout: the link may work in one direction only.
func (p *peer) markSeen(from process) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.oneWay = (p.oneWay || p.health == down) && p.contact.process == from
	if p.health == down {
		p.health = responsive
		p.requestProbe()
	}
}

func (p *peer) isOneWay() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.oneWay
}

func (p *peer) requestProbe() {
	chans.Notify(p.wake)
}
