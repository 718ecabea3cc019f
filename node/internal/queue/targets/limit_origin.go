package targets

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// DividedTotal returns the total of a target's rps or max_concurrent if that binds and nodes divide it, and else 0.
// overridden reports whether an override sets the limit that binds.
func (s *Service) DividedTotal(target, host, name string) (total float64, overridden bool) {
	for _, l := range s.Limits(target, host) {
		if l.Name != name {
			continue
		}
		if l.Origin == apiwire.OriginHeader || l.Origin == apiwire.OriginLearned {
			return 0, false
		}
		overridden = overridden || l.Origin == apiwire.OriginOverride
		if l.Scope != string(fanout.Node) {
			total = l.Total
		}
	}
	return total, overridden
}

// limitKind reads one of the two limits of a target from the types that hold both.
type limitKind string

const (
	rateKind  limitKind = "rps"
	slotsKind limitKind = "max_concurrent"
)

func (k limitKind) of(rps float64, maxConcurrent int) float64 {
	if k == rateKind {
		return rps
	}
	return float64(maxConcurrent)
}

func (k limitKind) isWritten(w Written) bool {
	if k == rateKind {
		return w.RPS
	}
	return w.MaxConcurrent
}

// Limits implements api.Targets.
func (s *Service) Limits(target, host string) []apiwire.LimitTotal {
	v, _, used := s.jobs.View(target, 0)
	if !used {
		v = s.unusedView(host)
	}
	slots := v.Limits.MaxConcurrent
	if slots.Source == pace.SourceConfigured && s.policy.hasAutomaticLimit(host, slots.Value) {
		slots.Source = pace.SourceAuto
	}
	return append(s.limitsOf(host, rateKind, v.Limits.RPS, used), s.limitsOf(host, slotsKind, slots, used)...)
}

// limitsOf returns the limits of one kind that cover a host. A node that has not used the host has learned none.
func (s *Service) limitsOf(host string, kind limitKind, level pace.Level, used bool) []apiwire.LimitTotal {
	all := s.policy.configuredLimits(host, kind)
	if used && level.Source != pace.SourceConfigured {
		rule := apiwire.LimitRule{Name: string(kind), Total: level.Value, Origin: apiwire.OriginHeader, Source: level.Source}
		if level.Source == pace.SourceAuto || level.Source == pace.SourceSlowStart {
			rule.Origin = apiwire.OriginLearned
		}
		all = append(all, limitOfNodes(rule, fanout.Node, 0))
	}
	for i := range all {
		l, share := &all[i], &all[i].Shares[0]
		share.Node, share.Region, share.Holds = s.NodeID, s.Region, min(level.Configured, l.Total)
		switch {
		case l.Scope == string(fanout.Region):
			l.Of = s.Region
		case l.Scope == string(fanout.Fleet):
		case l.Source != "", l.Origin == apiwire.OriginOverride && !coversOthers(s.policy.override(host).Scope):
			l.Of = s.NodeID
		}
	}
	return all
}

func coversOthers(scope string) bool {
	return scope == string(fanout.Region) || scope == string(fanout.Fleet)
}

// limitOfNodes returns a limit with the share of this node, which is one of regionNodes that divide it.
func limitOfNodes(rule apiwire.LimitRule, scope fanout.Scope, regionNodes int) apiwire.LimitTotal {
	if rule.Regions > 1 {
		scope = fanout.Fleet
	}
	rule.Scope = string(scope)
	return apiwire.LimitTotal{LimitRule: rule, Shares: []apiwire.LimitShare{{RegionNodes: regionNodes}}}
}

// configuredLimits returns the limits of one kind that the YAML file, an override or a pool's members set for a host.
func (p *Policy) configuredLimits(host string, kind limitKind) (all []apiwire.LimitTotal) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	own := p.ownLimit(host, kind)
	members := p.membersLimit(host, kind)
	isDivided := own.Scope != string(fanout.Node)
	switch {
	case own.Total >= defaultPoolRPS && members.Total == 0: // no limit
	case members.Total == 0, isDivided && own.Total <= members.Total:
		all = append(all, own)
	case isDivided, own.Total >= members.Total:
		all = append(all, members)
	default: // either may be reached first
		all = append(all, own, members)
	}
	jobs := p.targets.For(host).Jobs
	if kept := kind.of(jobs.RPS, jobs.MaxConcurrent); kept > 0 && own.Origin != apiwire.OriginOverride {
		rule := apiwire.LimitRule{Name: string(kind), Total: kept, Origin: apiwire.OriginJobDefault}
		all = append(all, limitOfNodes(rule, fanout.Node, 0))
	}
	return all
}

// ownLimit returns the limit of a host's override, or else of its entry. The caller holds p.mu.
func (p *Policy) ownLimit(host string, kind limitKind) apiwire.LimitTotal {
	key, t, o := totalKey(host), p.targets.For(host), p.overrides[host].At(time.Now())
	rule := apiwire.LimitRule{Name: string(kind), Total: kind.of(t.RPS, t.MaxConcurrent), Origin: apiwire.OriginDefault}
	if set := kind.of(o.RPS, o.MaxConcurrent); set > 0 {
		key, rule.Total, rule.Origin = overrideKey(host), set, apiwire.OriginOverride
	} else if kind.isWritten(t.Written) {
		rule.Origin = apiwire.OriginFile
	}
	if sum := p.totalOf(key, p.entry(key)); kind.of(sum.RPS, sum.MaxConcurrent) == 0 {
		return limitOfNodes(rule, fanout.Node, 0)
	}
	terms := p.terms(key)
	rule.Total = cmp.Or(kind.of(terms.RPS, terms.MaxConcurrent), rule.Total) // another region may have a lower total
	rule.Regions = terms.Regions
	limit := limitOfNodes(rule, fanout.Region, max(terms.Nodes, 1))
	limit.Turns = terms.Local.Scarce
	return limit
}

// membersLimit returns the sum of the limits of a pool's members. Its Total is 0 if there is no such sum. The caller
// holds p.mu.
func (p *Policy) membersLimit(host string, kind limitKind) apiwire.LimitTotal {
	id, isPool := job.PoolOfHost(host)
	if !isPool || p.pools == nil {
		return apiwire.LimitTotal{}
	}
	share := p.poolShare(id)
	declared := kind.of(p.pools.Declared(id, share))
	rule := apiwire.LimitRule{Name: string(kind), Total: declared, Origin: apiwire.OriginBackends}
	if share.PublicTotal > 0 {
		if p.listed[host].private { // the regions share some of the backends, and each has the others for itself
			return apiwire.LimitTotal{}
		}
		rule.Regions = share.PublicTotal / publicShares / share.Nodes
	}
	return limitOfNodes(rule, fanout.Region, share.Nodes)
}
