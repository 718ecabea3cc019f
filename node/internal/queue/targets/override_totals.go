package targets

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// An override for a region or the fleet is divided and lent like an entry of the file, under a key of its own. The
// file's totals keep their terms, because the override may replace only one of them, or cover only some of their nodes.
// All methods here require p.mu.

func overrideKey(host string) lending.Key { return lending.Key{Host: host, Part: lending.PartOverride} }

// overrideEntry returns a host's override as an entry of the file. It is empty unless the override covers several
// nodes.
func (p *Policy) overrideEntry(host string) Target {
	o, found := p.overrides[host]
	if !found {
		return Target{}
	}
	o, file := o.At(time.Now()), p.targets.For(host)
	scope := fanout.Scope(o.Scope)
	if scope != fanout.Region && scope != fanout.Fleet {
		return Target{}
	}
	if !file.Shared && !file.Regional && p.isLocal(host) {
		return Target{}
	}
	return Target{
		RPS: o.RPS, MaxConcurrent: o.MaxConcurrent,
		Written: Written{RPS: o.RPS > 0, MaxConcurrent: o.MaxConcurrent > 0},
		Shared:  file.Shared, Regional: scope == fanout.Region,
	}
}

// isLocal reports whether a host, or a backend of a pool, is another server on each machine.
func (p *Policy) isLocal(host string) bool {
	if _, isPool := job.PoolOfHost(host); isPool {
		return p.listed[host].local
	}
	return p.addresses.reach(host) == local
}

// overrideKeys returns the keys of the overrides that are totals, in a fixed order.
func (p *Policy) overrideKeys() (keys []lending.Key) {
	for _, host := range slices.Sorted(maps.Keys(p.overrides)) {
		if p.overrideEntry(host).hasTotals() {
			keys = append(keys, overrideKey(host))
		}
	}
	return keys
}

// termsInEffect returns the terms of a target for display: those of its override, with the file's totals for the rest.
func (p *Policy) termsInEffect(host string) lending.Terms {
	file, own := p.terms(totalKey(host)), p.terms(overrideKey(host))
	if own == (lending.Terms{}) {
		return file
	}
	own.RPS = cmp.Or(own.RPS, file.RPS)
	own.MaxConcurrent = cmp.Or(own.MaxConcurrent, file.MaxConcurrent)
	return own
}

// withOverride returns the settings s of a target with this node's share of the target's override.
func (p *Policy) withOverride(host string, s pace.Settings) pace.Settings {
	o := p.overrides[host].At(time.Now())
	if o.RPS == 0 && o.MaxConcurrent == 0 {
		return s
	}
	own := p.settings(overrideKey(host), p.overrideEntry(host))
	_, isPool := job.PoolOfHost(host)
	coversHost := o.Scope != "" && !isPool
	loan := s.Parts.Loan
	ofSlots := loan
	if o.MaxConcurrent > 0 {
		s.MaxConcurrent = cmp.Or(own.MaxConcurrent, o.MaxConcurrent)
		s.Parts.MaxConcurrent, s.Parts.Slots = own.Parts.MaxConcurrent, own.Parts.Slots
		ofSlots = own.Parts.Loan
		s.Parts.Loan = ofSlots
		s.Parts.Loan.Shares = loan.Shares
		if loan.Scarce && !ofSlots.Scarce { // the file's rate still goes around in turns
			s.Parts.Loan.Scarce, s.Parts.Loan.Watcher = true, loan.Watcher
		}
		s.Adaptive, s.AdaptivePlain, s.Jobs.MaxConcurrent = false, false, 0
		s.HostWide.MaxConcurrent = s.HostWide.MaxConcurrent || coversHost
	}
	if o.RPS > 0 {
		s.RPS, s.Parts.RPS, s.Jobs.RPS = cmp.Or(own.RPS, o.RPS), own.Parts.RPS, 0
		s.HostWide.RPS = s.HostWide.RPS || coversHost
	}
	switch {
	case ofSlots.Scarce && s.Parts.MaxConcurrent == s.Parts.RPS && (s.Parts.Cost <= 1 || s.Parts.Cost == s.Parts.RPS):
		s.Parts.Loan.Shares = ofSlots.Shares // the rate goes with the slots
	case o.RPS == 0, own.Parts.RPS == 1:
	case s.Parts.Cost > 1: // the rate and the file's cost budget have one number of shares
		s.Parts.Loan.Shares = min(loan.Shares, own.Parts.Loan.Shares)
	default:
		s.Parts.Loan.Shares = own.Parts.Loan.Shares
	}
	s.Parts.Loan.Hold = loan.Hold || own.Parts.Loan.Hold
	return s
}
