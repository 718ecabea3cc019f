package targets

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/url"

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
	regions []region
}

// region is another region that may be sending.
type region struct {
	name   string
	before bool         // its name sorts before this region's
	silent bool         // it keeps its part only of Shared limits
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
// because that region may never call the host.
func (p *Policy) sharesWith(r *fleetTotals, key lending.Key, own total) bool {
	theirs := r.of(key)
	if theirs == own {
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

// regionsOf returns how many regions divide the totals sum, how many of them sort before this one, and their lowest numbers.
func (p *Policy) regionsOf(key lending.Key, t Target, sum total) (count, rank int, lowest total) {
	if len(p.division.regions) == 0 {
		return 1, 0, sum
	}
	own := p.fleetTotalOf(key, t)
	count = 1
	for _, r := range p.division.regions {
		if own == (total{}) || r.silent && !t.Shared || r.totals != nil && !p.sharesWith(r.totals, key, own) {
			continue
		}
		if r.totals != nil {
			sum, _ = sum.lowest(r.totals.of(key))
		}
		if count++; r.before {
			rank++
		}
	}
	return count, rank, sum
}

// nodesOf returns how many nodes divide the limits of an entry, or 0 while that is unknown. Only the reachable nodes
// count, unless the limit is Shared, or is the capacity that the members of a pool register.
func (p *Policy) nodesOf(key lending.Key, t Target) (nodes int, lenient bool) {
	if t.Shared {
		return p.nodes, false
	}
	if _, isPool := job.PoolOfHost(key.Host); isPool && key.Part == "" && p.listed[key.Host].all == 0 {
		return p.nodes, false
	}
	return p.division.peers + 1, true
}

// memberTerms returns the terms of a pool's members. Each node has one slot, which stands for its share of every
// member's concurrency limit.
func memberTerms(nodes int, lenient bool) lending.Terms {
	if nodes < 2 {
		return lending.Terms{}
	}
	return lending.Terms{Nodes: nodes, MaxConcurrent: nodes, Local: lending.Local{Lenient: lenient}}
}

// terms returns the terms on which a limit is divided and lent, or the zero Terms if it is not.
func (p *Policy) terms(key lending.Key) lending.Terms {
	d := &p.division
	if p.nodes < 2 && d.peers == 0 && len(d.regions) == 0 {
		return lending.Terms{}
	}
	t := p.entry(key)
	nodes, lenient := p.nodesOf(key, t)
	if _, isPool := job.PoolOfHost(key.Host); isPool && key.Part == "" {
		return memberTerms(nodes, lenient)
	}
	sum := p.totalOf(key, t)
	isPublic := key.Part == lending.PartPublic
	own := lending.Local{
		Lenient:   lenient,
		Partial:   key.Part == "" && sum.CostPerMinute == 0,
		KeepsSlot: d.rank == 0 && !d.drained,
	}
	regions, rank, sum := p.regionsOf(key, t, sum)
	switch {
	case sum == total{}, nodes*regions < 2, isPublic && regions < 2:
		return lending.Terms{}
	case isPublic:
		own.Slots = publicShares
	case lenient:
		own.Slots = max(split(split(sum.MaxConcurrent, regions, rank), nodes, d.rank), 1)
	default:
		own.Slots = max(sum.MaxConcurrent/(nodes*regions), 1)
	}
	terms := lending.Terms{
		Nodes: nodes, RPS: sum.RPS, MaxConcurrent: sum.MaxConcurrent, CostPerMinute: sum.CostPerMinute,
		Backends: sum.Backends, Local: own,
	}
	if regions > 1 {
		terms.Regions = regions
	}
	return terms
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
		Slots: t.Local.Slots,
	}
}
