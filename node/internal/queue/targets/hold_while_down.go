package targets

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// targetDown is the reason for a wait for a target that is down, as the API shows it.
const targetDown = "target_down"

// HoldWhileDown returns how long work waits for a host that is down.
func (p *Policy) HoldWhileDown(host string) time.Duration {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.targets.For(host).HoldWhileDown
}

// TargetHold returns the hold of a target's jobs.
func (p *Policy) TargetHold(host string) hold.Default {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.holdOf(p.targets, host)
}

// ReceiverHold returns the hold of a receiver's webhooks.
func (p *Policy) ReceiverHold(host string) hold.Default {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.holdOf(p.webhooks, host)
}

func (p *Policy) holdOf(limits Targets, host string) hold.Default {
	t := limits.For(host)
	if t.HoldWhileDown == 0 && t.NoDefaultHold {
		return hold.Default{}
	}
	return hold.Default{
		Limit: cmp.Or(t.HoldWhileDown, hold.DefaultTime), Named: limits.names(host) || p.targets.names(host), BackoffMax: p.backoffMax,
	}
}

// names reports whether a host has an entry of its own. A wildcard would also match a mistyped name.
func (t Targets) names(host string) (ok bool) {
	if id, isPool := job.PoolOfHost(host); isPool {
		_, ok = t.Pools[id]
	} else {
		_, ok = t.Hosts[job.HostOf(host)]
	}
	return ok
}

// Hold returns the hold_while_down of a target, and whether its work is held now. A pool without members counts as down.
func (s *Service) Hold(target string) (limit time.Duration, holding bool) {
	host := job.Lane{Target: target}.Host()
	limit = s.policy.HoldWhileDown(host)
	return limit, limit > 0 && (s.jobs.Holding(target) || s.policy.poolHold(host) == poolEmpty)
}

// waitReason returns why no job of a target can start, or "" if only its limits delay them.
func (s *Service) waitReason(host string, held hold.Period) string {
	if reason := s.policy.poolHold(host); reason != "" {
		return reason
	}
	if !held.Since.IsZero() && held.Partial == 0 {
		return targetDown
	}
	return ""
}

// ScalableTargets returns the configured pools, and both schemes of each configured host that has hold_while_down.
func (p *Policy) ScalableTargets() (targets []string) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for id := range p.targets.Pools {
		targets = append(targets, job.PoolTarget(id))
	}
	for host, t := range p.targets.Hosts {
		if t.HoldWhileDown > 0 && !strings.HasPrefix(host, Wildcard) {
			targets = append(targets, "http://"+host, "https://"+host)
		}
	}
	return targets
}

// maxListedOutages caps the targets, and the receivers, that a node reports as down.
const maxListedOutages = 100

// DownHosts returns the targets and then the receivers for which work waits at the given node.
func (s *Service) DownHosts(node string) []fleetwire.DownHost {
	receivers := downHostsOf(s.webhooks, node)
	for i, h := range receivers {
		receivers[i].Webhooks = h.Jobs
		receivers[i].Jobs = 0
	}
	return append(downHostsOf(s.jobs, node), receivers...)
}

// downHostsOf returns the hosts of a queue that are down, the largest backlog first.
func downHostsOf(q *queue.Queue, node string) (hosts []fleetwire.DownHost) {
	down := slices.DeleteFunc(q.Views(), func(v queue.View) bool { return v.Held.Since.IsZero() })
	slices.SortStableFunc(down, func(a, b queue.View) int { return cmp.Compare(b.Backlog, a.Backlog) })
	for _, v := range down[:min(len(down), maxListedOutages)] {
		hosts = append(hosts, fleetwire.DownHost{
			Host: job.Lane{Target: v.Target}.Host(), Target: v.Target, Nodes: []string{node},
			Jobs: cmp.Or(v.Held.Partial, v.Backlog), Partial: v.Held.Partial > 0,
			Since: v.Held.Since.UnixMilli(), Until: v.Held.Until.UnixMilli(), Error: v.Held.Error,
		})
	}
	return hosts
}
