package targets

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Pools gives the live capacity of pools.
type Pools interface {
	// Capacity returns what a pool's members can take, and whether the pool has members.
	Capacity(pool string, share PoolShare) (_ PoolCapacity, hasMembers bool)
	// ExcessShares returns how many shares beyond share this node's requests occupy at the fullest member. It covers
	// either the members in share.Public, or the others.
	ExcessShares(pool string, share PoolShare, public bool) int
	// Declared returns the sums of the limits that a pool's members state for all nodes together. A sum is 0 unless
	// every member has such a limit, and it is fixed.
	Declared(pool string, share PoolShare) (rps float64, maxConcurrent int)
	// AnyBut reports whether a pool other than the listed ones has a member.
	AnyBut(listed map[string][]Backend) bool
}

// PoolShare is this node's part of each member of a pool. Rate and Slots count equal shares, and are 1 without leases.
type PoolShare struct {
	Nodes int
	Rate  float64 // of a member's rate; above 0
	Slots int     // of a member's concurrency limit
	// Adaptive gives each registered member an adaptive concurrency limit, which a declared one bounds.
	Adaptive bool
	// HoldWhileDown is the pool's Target.HoldWhileDown.
	HoldWhileDown time.Duration
	// Public has the URLs of the backends whose limits cover several regions. For those, this node holds PublicSlots
	// of PublicTotal equal shares.
	Public                   map[string]bool
	PublicSlots, PublicTotal int
	// RoundsUp is set if the pool's own total keeps the concurrency limit of its backend, so that a share need not.
	RoundsUp bool
}

// publicShares is the number of shares of a public backend that each node owns, so that it can lend all but a little.
const publicShares = 20

// Of returns how many of the equal shares of a backend's limits this node holds.
func (s PoolShare) Of(url string) (held, total int) {
	if s.Public != nil && s.Public[url] {
		return s.PublicSlots, s.PublicTotal
	}
	return s.Slots, s.Nodes
}

// WithLent returns the share with what the node has lent, which it gets back when it has work.
func (s PoolShare) WithLent() PoolShare {
	s.Slots = max(s.Slots, 1)
	s.PublicSlots = max(s.PublicSlots, publicShares)
	return s
}

// PoolCapacity is the sum of the limits of a pool's members.
type PoolCapacity struct {
	RPS float64 // from all nodes together; 0 while no member can take a request
	// MaxConcurrent is this node's limit, or 0 if no member has one. Unavailable of these slots cannot be used at the moment.
	MaxConcurrent, Unavailable int
	// ByKind is set if a member may have room for some kinds of plain call, even beyond MaxConcurrent.
	ByKind bool
	// Automatic is set if the node finds the limit of a member itself.
	Automatic bool
	// Rising is set if a member's adaptive limit may yet rise far.
	Rising bool
	// Listed is set if a route lists members.
	Listed bool
	// Paused is set if an operator has paused every member.
	Paused bool
}

// The reasons for which a pool holds its jobs, as the API shows them.
const (
	poolEmpty      = "pool_empty"
	poolPaused     = "paused"
	poolRetryAfter = "retry_after"
)

// The limits of a pool that the YAML file does not set. The rate leaves the limit to the members' capacity.
const (
	defaultPoolRPS           = 1_000_000_000
	defaultPoolMaxConcurrent = 1024
)

// PoolDefaults returns the limits of a pool without an entry. A pool inherits all defaults except the rate and the concurrency.
func PoolDefaults(defaults Target) Target {
	defaults.RPS, defaults.MaxConcurrent, defaults.Adaptive = defaultPoolRPS, defaultPoolMaxConcurrent, false
	defaults.Written = Written{Cost: defaults.Written.Cost}
	return defaults
}

// lookupPool returns the configured limits of a pool.
func (t Targets) lookupPool(id string) Target {
	if target, ok := t.Pools[id]; ok {
		return target
	}
	return PoolDefaults(t.Default)
}

// SetPools connects the policy to the pools. It must be called before a queue reads the policy.
func (p *Policy) SetPools(pools Pools) { p.pools = pools }

// PoolShare returns this node's part of each member of a pool.
func (p *Policy) PoolShare(id string) PoolShare {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.poolShare(id)
}

// poolShare is PoolShare for a caller that holds p.mu.
func (p *Policy) poolShare(id string) PoolShare {
	t := p.targets.lookupPool(id)
	if p.nodes == 1 && p.division.peers == 0 && len(p.division.regions) == 0 {
		return PoolShare{Nodes: 1, Rate: 1, Slots: 1, Adaptive: t.Adaptive, HoldWhileDown: t.HoldWhileDown}
	}
	key := lending.Key{Host: job.PoolHost(id)}
	nodes, lenient := p.nodesOf(p.sharers(), key, t)
	s := PoolShare{Nodes: cmp.Or(nodes, unknownClusterSize), Rate: 1, Slots: 1, Adaptive: t.Adaptive, HoldWhileDown: t.HoldWhileDown}
	if len(p.division.regions) > 0 {
		p.addPublicShare(&s, key.Host)
	}
	if s.Nodes == 1 {
		return s
	}
	loan := p.loan(key, memberTerms(nodes, lenient))
	if loan.Hold {
		loan = pace.Loan{Shares: -lending.Lendable, Slots: -1}
	}
	s.Rate, s.Slots = 1+loan.Shares, max(1+loan.Slots, 0)
	return s
}

// addPublicShare sets the node's part of the pool's backends that other regions use too. The caller holds p.mu.
func (p *Policy) addPublicShare(s *PoolShare, host string) {
	key := lending.Key{Host: host, Part: lending.PartPublic}
	terms := p.terms(key)
	if terms == (lending.Terms{}) {
		return
	}
	id, _ := job.PoolOfHost(host)
	s.Public, s.RoundsUp = p.listed[host].public, p.targets.Backends[id][0].Only
	s.PublicTotal = terms.Nodes * terms.Regions * publicShares
	if loan := p.loan(key, terms); !loan.Hold {
		s.PublicSlots = max(publicShares+loan.Slots, 0)
	}
}

// poolCapacity returns the capacity of a pool at a share, and whether the pool has members.
func (p *Policy) poolCapacity(id string, share PoolShare) (PoolCapacity, bool) {
	if p.pools == nil {
		return PoolCapacity{}, false
	}
	return p.pools.Capacity(id, share)
}

// capToPool lowers the limits in s to this node's share of the pool's live capacity, if host names a pool. The caller holds p.mu.
func (p *Policy) capToPool(host string, s pace.Settings) pace.Settings {
	id, ok := job.PoolOfHost(host)
	if !ok {
		return s
	}
	share := p.poolShare(id)
	live, _ := p.poolCapacity(id, share)
	s.Adaptive = false // the members have the adaptive limits
	hasTotal := p.terms(totalKey(host)) != lending.Terms{} || p.terms(overrideKey(host)) != lending.Terms{}
	if !hasTotal { // the leases on the members then cover the pool's own rate
		s.Parts.Loan = pace.Loan{Shares: share.Rate - 1}
	}
	kept := s.Own().MaxConcurrent
	if s.Parts.MaxConcurrent > 1 {
		kept = max(kept+min(s.Parts.Loan.Slots, 0), 0)
	}
	kept = max(kept-s.Parts.Loan.Unavailable, 0)
	if live.RPS > 0 && live.RPS*max(share.Rate, 1)/float64(share.Nodes) < s.Own().RPS {
		s.RPS, s.Parts.RPS = live.RPS, share.Nodes
		s.Parts.Loan.Shares = min(s.Parts.Loan.Shares, share.Rate-1)
	}
	if live.Listed && !s.Metering.Enabled() { // only a metered target reserves backends; this rate imposes no ramp
		s.Metering.StartRPS = defaultPoolRPS
	}
	if live.ByKind {
		s.Parts.Loan.Usable = kept
	}
	if live.MaxConcurrent > 0 {
		s.Rising = live.Rising && live.MaxConcurrent < s.Own().MaxConcurrent
		s.MaxConcurrent, s.Parts.MaxConcurrent = min(s.Own().MaxConcurrent, live.MaxConcurrent), 1
		s.Parts.Loan.Unavailable = max(s.MaxConcurrent-min(live.MaxConcurrent-live.Unavailable, kept), 0)
	}
	return s
}

// hasAutomaticLimit reports whether host is a pool whose concurrency limit, which has the given value, comes from those that the node finds
// for its members.
func (p *Policy) hasAutomaticLimit(host string, limit float64) bool {
	id, ok := job.PoolOfHost(host)
	if !ok {
		return false
	}
	overridden := p.override(host).MaxConcurrent
	p.mu.RLock()
	defer p.mu.RUnlock()
	live, _ := p.poolCapacity(id, p.poolShare(id))
	return live.Automatic && limit < float64(cmp.Or(overridden, p.targets.lookupPool(id).MaxConcurrent))
}

// poolHold returns the reason for which no member can take a request. It returns "" if a member can, or if host is not a pool.
func (p *Policy) poolHold(host string) string {
	id, ok := job.PoolOfHost(host)
	if !ok {
		return ""
	}
	switch live, hasMembers := p.poolCapacity(id, PoolShare{Nodes: 1, Rate: 1, Slots: 1}); {
	case !hasMembers:
		return poolEmpty
	case live.Paused:
		return poolPaused
	case live.RPS == 0:
		return poolRetryAfter
	}
	return ""
}

// Held reports whether the job queue must send nothing to a host: an operator has paused it, or it is a pool in which no
// member can take a request.
func (p *Policy) Held(host string) bool { return p.Paused(host) || p.poolHold(host) != "" }
