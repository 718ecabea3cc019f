package targets

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/url"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file decides which limits are totals, and who has a share of each. A total is divided equally among the regions
// that have it, and each region's part among its nodes. All methods of Policy here require p.mu.

// total holds the limits of one lending.Key that apply to several nodes together. The others are zero.
type total struct {
	_             struct{} `cbor:",toarray"`
	RPS           float64
	MaxConcurrent int
	CostPerMinute float64
	Backends      uint64 // as in lending.Terms
}

// division is who may be sending at present, as a Divider sees it.
type division struct {
	peers   int  // the other members that are reachable
	rank    int  // how many of those have a lower ID
	drained bool // an operator has drained this region
	joining bool // the node has just started, and may not have found the others yet
	regions []region
}

// sharers is all that decides how a limit is divided, apart from the limit itself.
type sharers struct {
	*division
	nodes int // as in Policy
}

// formerSharers are sharers that have changed less than settleTime ago.
type formerSharers struct {
	sharers
	until time.Time
}

// settleTime is how long the other nodes may take to see a change of the sharers, and to report their requests in
// flight.
const settleTime = 3 * time.Second

// region is another region that may be sending.
type region struct {
	name   string
	before bool         // it ranks before this region
	silent bool         // it keeps its part only of Shared limits
	nodes  int          // the reachable ones, or 0 until it has responded
	totals *fleetTotals // nil until it has responded; it is then assumed to have this region's
}

// listedPool describes the backends that a route lists.
type listedPool struct {
	local, private bool            // a backend has such an address
	all            uint64          // a hash of all URLs
	public         map[string]bool // the URLs of the public backends with limits
	limits         uint64          // a hash of those with their limits, or 0 if there are none
}

// totalKey returns the key of the limits that the YAML file sets for a target or a pool.
func totalKey(host string) lending.Key {
	if _, isPool := job.PoolOfHost(host); isPool {
		return lending.Key{Host: host, Part: lending.PartPool}
	}
	return lending.Key{Host: host}
}

func (t Target) hasTotals() bool { return t.Shared || !t.PerNode && t.Written != Written{} }

// listPools derives p.listed from the limits and from what is known about the addresses.
func (p *Policy) listPools() {
	p.listed = make(map[string]listedPool, len(p.targets.Backends))
	for id, backends := range p.targets.Backends {
		pool := listedPool{public: map[string]bool{}}
		for _, b := range backends { // sums do not depend on the order
			pool.all += hash(b.URL)
			u, err := url.Parse(b.URL)
			switch {
			case err != nil || p.addresses.reach(u.Host) == local:
				pool.local, pool.private = true, true
			case p.addresses.reach(u.Host) == private:
				pool.private = true
			case b.Limits != "":
				pool.public[b.URL] = true
				pool.limits += hash(b.URL + " " + b.Limits)
			}
		}
		p.listed[job.PoolHost(id)] = pool
	}
}

func hash(text string) uint64 {
	h := fnv.New64a()
	fmt.Fprint(h, text)
	return h.Sum64()
}

func (p *Policy) entry(key lending.Key) Target {
	switch {
	case key.Part == lending.PartOverride && key.Receiver:
		return Target{}
	case key.Part == lending.PartOverride:
		return p.overrideEntry(key.Host)
	case key.Receiver:
		return p.webhooks.For(key.Host)
	}
	return p.targets.For(key.Host)
}

// totalOf returns the totals of a key whose entry is t.
func (p *Policy) totalOf(key lending.Key, t Target) (sum total) {
	switch {
	case key.Part == lending.PartPublic:
		return total{Backends: p.listed[key.Host].limits}
	case !t.hasTotals():
		return total{}
	case !t.Shared && !t.Regional && (p.listed[key.Host].local || key.Part == "" && p.addresses.reach(key.Host) == local):
		return total{}
	}
	if t.Shared || t.Written.RPS {
		sum.RPS = t.RPS
	}
	if t.Shared || t.Written.MaxConcurrent {
		sum.MaxConcurrent = t.MaxConcurrent
	}
	if t.Shared || t.Written.Cost {
		sum.CostPerMinute = t.Metering.CostPerMinute
	}
	return sum
}

// fleetTotalOf is totalOf for the limits that other regions may share.
func (p *Policy) fleetTotalOf(key lending.Key, t Target) total {
	sum := p.totalOf(key, t)
	if sum == (total{}) || t.Regional || t.PerNode {
		return total{}
	}
	switch pool, listed := p.listed[key.Host]; {
	case key.Part == "" && p.addresses.reach(key.Host) != public, key.Part == lending.PartPool && (!listed || pool.private):
		return total{}
	case key.Part == lending.PartPool:
		sum.Backends = pool.all
	}
	return sum
}

// lowest returns the lower of each limit that both totals have. It reports whether there is such a limit.
func (t total) lowest(other total) (_ total, common bool) {
	common = t.RPS*other.RPS > 0 || t.MaxConcurrent*other.MaxConcurrent > 0 || t.CostPerMinute*other.CostPerMinute > 0
	t.RPS = min(t.RPS, cmp.Or(other.RPS, t.RPS))
	t.MaxConcurrent = min(t.MaxConcurrent, cmp.Or(other.MaxConcurrent, t.MaxConcurrent))
	t.CostPerMinute = min(t.CostPerMinute, cmp.Or(other.CostPerMinute, t.CostPerMinute))
	return t, common && t.Backends == other.Backends
}

// sharesWith reports whether another region divides own, the totals of a key. Its defaults do not lower a host's entry,
// because that region may never call the host. It keeps its part of the fleet's override even if it follows a later
// one, or lowering one region's limit would raise those of the others.
func (p *Policy) sharesWith(r *fleetTotals, key lending.Key, own total) bool {
	theirs := r.of(key)
	if theirs == own || key.Part == lending.PartOverride {
		return true
	}
	table := p.targets
	if key.Receiver {
		table = p.webhooks
	}
	_, listedHere := MatchHost(table.Hosts, job.HostOf(key.Host))
	_, listedThere := MatchHost(r.table(key), job.HostOf(key.Host))
	_, common := own.lowest(theirs)
	return common && (listedHere == listedThere || key.Host == "" || key.Part != "")
}

// regionShares describes the regions that divide a limit, including this one.
type regionShares struct {
	count, silent int
	rank          int  // how many sort before this one
	isFirst       bool // all of those are silent
	mostNodes     int  // in another region
	lowest        total
}

// regionsOf returns the regions of a division that share the totals sum.
func (p *Policy) regionsOf(d *division, key lending.Key, t Target, sum total) regionShares {
	all := regionShares{count: 1, isFirst: true, lowest: sum}
	if len(d.regions) == 0 {
		return all
	}
	own := p.fleetTotalOf(key, t)
	for _, r := range d.regions {
		if own == (total{}) || r.silent && !t.Shared || r.totals != nil && !p.sharesWith(r.totals, key, own) {
			continue
		}
		if r.totals != nil {
			all.lowest, _ = all.lowest.lowest(r.totals.of(key))
		}
		all.count++
		all.mostNodes = max(all.mostNodes, r.nodes)
		if r.silent {
			all.silent++
		}
		if r.before {
			all.rank++
			all.isFirst = all.isFirst && r.silent
		}
	}
	return all
}

func (p *Policy) sharers() sharers { return sharers{&p.division, p.nodes} }

// keepSharers remembers the sharers, which are about to change.
func (p *Policy) keepSharers(now time.Time) {
	p.former = append(p.former, formerSharers{sharers{new(p.division), p.nodes}, now.Add(settleTime)})
}

// nodesOf returns how many nodes divide the limits of an entry, or 0 while that is unknown. Only the reachable nodes
// count, unless the limit is Shared, or is the capacity that the members of a pool register.
func (p *Policy) nodesOf(s sharers, key lending.Key, t Target) (nodes int, lenient bool) {
	if t.Shared {
		return s.nodes, false
	}
	if _, isPool := job.PoolOfHost(key.Host); isPool && key.Part == "" && p.listed[key.Host].all == 0 {
		return s.nodes, false
	}
	return s.peers + 1, true
}

// memberTerms returns the terms of a pool's members. Each node has one slot, which stands for its share of every
// member's concurrency limit.
func memberTerms(nodes int, lenient bool) lending.Terms {
	if nodes < 2 {
		return lending.Terms{}
	}
	return lending.Terms{Nodes: nodes, MaxConcurrent: nodes, Local: lending.Local{Lenient: lenient}}
}

// terms returns the terms on which a limit is divided and lent, or the zero Terms if it is not. The node uses a slot of
// a scarce limit only once it has owned that for settleTime, because the previous owner may not know of the change yet.
func (p *Policy) terms(key lending.Key) lending.Terms {
	terms := p.termsAmong(p.sharers(), key)
	if len(p.former) == 0 || terms.MaxConcurrent == 0 {
		return terms
	}
	if slots, wasScarce := p.settledSlots(key, terms); wasScarce || terms.Local.Scarce {
		terms.Local.Slots = slots
		terms.Local.Scarce = true
	}
	return terms
}

// settledSlots returns how many of its slots under terms the node has owned throughout settleTime, and whether the
// limit was scarce in that time. A node that was alone may just not have found the others, so it has owned none.
func (p *Policy) settledSlots(key lending.Key, terms lending.Terms) (slots int, wasScarce bool) {
	slots = terms.Slots()
	for _, f := range p.former {
		former := p.termsAmong(f.sharers, key)
		slots = min(slots, former.Slots())
		wasScarce = wasScarce || former.Local.Scarce
	}
	return slots, wasScarce
}

// termsAmong returns the terms of a limit once the sharers have settled.
func (p *Policy) termsAmong(s sharers, key lending.Key) lending.Terms {
	if s.nodes < 2 && s.peers == 0 && len(s.regions) == 0 {
		return lending.Terms{}
	}
	t := p.entry(key)
	nodes, lenient := p.nodesOf(s, key, t)
	if _, isPool := job.PoolOfHost(key.Host); isPool && key.Part == "" {
		return memberTerms(nodes, lenient)
	}
	regions := p.regionsOf(s.division, key, t, p.totalOf(key, t))
	sum, isPublic := regions.lowest, key.Part == lending.PartPublic
	if sum == (total{}) || nodes*regions.count < 2 || (isPublic && regions.count < 2) {
		return lending.Terms{}
	}
	missing := max(nodes-1-s.peers, 0)
	own := lending.Local{
		Lenient:   lenient,
		Partial:   key.Part == "" && sum.CostPerMinute == 0,
		KeepsSlot: s.rank == 0 && !s.drained,
		Slots:     1,
	}
	if isPublic {
		own.Slots = publicShares
	} else if sum.MaxConcurrent > 0 {
		own.Slots = regions.slotsOf(nodes, s.rank, missing)
		own.Scarce = sum.MaxConcurrent < regions.count*max(nodes, regions.mostNodes)
	}
	if own.Scarce {
		own.Reachable = nodes*(regions.count-regions.silent) - missing
	}
	terms := lending.Terms{
		Nodes: nodes, RPS: sum.RPS, MaxConcurrent: sum.MaxConcurrent, CostPerMinute: sum.CostPerMinute,
		Backends: sum.Backends, Local: own,
	}
	if regions.count > 1 {
		terms.Regions = regions.count
	}
	return terms
}

// slotsOf returns the slots of the node with a rank among the reachable nodes of this region. Missing nodes that keep
// their shares count as ranking first, so both sides of a partition take the smallest shares. But the survivors keep
// one slot.
func (r regionShares) slotsOf(nodes, rank, missing int) int {
	part := split(r.lowest.MaxConcurrent, r.count, r.rank)
	slots := split(part, nodes, min(rank+missing, nodes-1))
	if rank == 0 && (part > 0 || r.isFirst) {
		return max(slots, 1)
	}
	return slots
}

// split returns the part of slots for one of n parties. Those of the lowest ranks get the remainder.
func split(slots, n, rank int) int { return (slots + n - 1 - rank) / n }

// partsOf returns the numbers by which terms divide each limit.
func partsOf(t lending.Terms) pace.Parts {
	divisor := func(isTotal bool) int {
		if isTotal {
			return t.Nodes * max(t.Regions, 1)
		}
		return 1
	}
	return pace.Parts{
		RPS: divisor(t.RPS > 0), MaxConcurrent: divisor(t.MaxConcurrent > 0), Cost: divisor(t.CostPerMinute > 0),
		Slots: max(t.Local.Slots, 1),
	}
}
