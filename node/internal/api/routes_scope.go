package api

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// limitsOfRoute returns the limits that cover the calls of a route, with this node's shares.
func (h *handler) limitsOfRoute(route *routing.Route) []apiwire.LimitTotal {
	return slices.DeleteFunc(h.Targets.Limits(route.Target(), route.Host()), func(l apiwire.LimitTotal) bool {
		return l.Origin == apiwire.OriginJobDefault
	})
}

// routesIn adds the routes of the other nodes in a scope to own. A route has one entry for each region, because its
// backends, its owner and its pause belong to a region. Each entry has the shares of all regions in its limits.
func (h *handler) routesIn(ctx context.Context, scope fanout.Scope, params url.Values, own routeList) routeList {
	parts, covered, missing := gather(ctx, h, scope, "/routes?"+params.Encode(), own)
	sum := routeList{Routes: []routeView{}, coverage: covered}
	index := make(map[[2]string]int)
	limits := make(map[[2]string][]apiwire.LimitTotal)
	for _, part := range parts {
		missing = append(missing, part.MissingNodes...)
		for _, v := range part.Routes {
			v.Region = cmp.Or(part.Region, h.Region)
			atHost, inRegion := [2]string{v.Name, v.Host}, [2]string{v.Name, v.Region}
			limits[atHost] = addTotals(limits[atHost], v.Limits)
			if at, found := index[inRegion]; found {
				sum.Routes[at].add(v)
				continue
			}
			index[inRegion] = len(sum.Routes)
			sum.Routes = append(sum.Routes, v)
		}
	}
	for i := range sum.Routes {
		v := &sum.Routes[i]
		v.Limits = slices.DeleteFunc(slices.Clone(limits[[2]string{v.Name, v.Host}]), func(l apiwire.LimitTotal) bool {
			return !slices.ContainsFunc(l.Shares, func(s apiwire.LimitShare) bool { return s.Region == v.Region })
		})
		describeTotals(v.Limits, h.Pauses.Alone())
		v.Waiting = 0
		for _, k := range v.Keys {
			v.Waiting += k.Waiting
		}
	}
	slices.SortStableFunc(sum.Routes, func(a, b routeView) int { return cmp.Compare(a.Name, b.Name) })
	sum.MissingNodes = slices.Compact(slices.Sorted(slices.Values(missing)))
	return sum
}

// add adds the calls of another node of the region.
func (v *routeView) add(other routeView) {
	v.Down = v.Down || other.Down
	v.InFlight += other.InFlight
	v.PromptCache = cmp.Or(v.PromptCache, other.PromptCache) // only the owner has one
	keys := []keyView{}
	all := append(v.Keys, other.Keys...)
	slices.SortStableFunc(all, func(a, b keyView) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Model, b.Model))
	})
	for _, k := range all {
		if last := len(keys) - 1; last >= 0 && keys[last].Key == k.Key && keys[last].Model == k.Model {
			keys[last].add(k)
		} else {
			keys = append(keys, k)
		}
	}
	v.Keys = keys

	var calls int64
	for i := range v.Backends {
		b := &v.Backends[i]
		if at := slices.IndexFunc(other.Backends, func(o backendView) bool { return o.Name == b.Name }); at >= 0 {
			b.add(other.Backends[at])
		}
		calls += cmp.Or(b.Load, &backendLoad{}).Calls
	}
	for _, b := range v.Backends {
		if b.Load != nil {
			b.Load.Share = float64(b.Load.Calls) / float64(max(calls, 1))
		}
	}
}

// add adds another node's calls. The bottleneck and the quotas are those of the busier node.
func (k *keyView) add(other keyView) {
	if cmp.Or(cmp.Compare(other.Waiting, k.Waiting), cmp.Compare(other.Calls, k.Calls)) > 0 {
		*k, other = other, *k
	}
	if k.Bottleneck != nil && other.Bottleneck != nil {
		k.Bottleneck.RPS += other.Bottleneck.RPS
	}
	k.WaitsAtMost = k.WaitsAtMost || other.WaitsAtMost || (k.Calls > 0 && other.Calls > 0)
	k.WaitP50MS = max(k.WaitP50MS, other.WaitP50MS)
	k.WaitP90MS = max(k.WaitP90MS, other.WaitP90MS)
	k.WaitP99MS = max(k.WaitP99MS, other.WaitP99MS)
	k.DrainMS = max(k.DrainMS, other.DrainMS)
	k.Waiting += other.Waiting
	k.InFlight += other.InFlight
	k.OpenSockets += other.OpenSockets
	k.Calls += other.Calls
	k.Failed += other.Failed
	k.Throttled += other.Throttled
	k.InputTokens += other.InputTokens
	k.OutputTokens += other.OutputTokens
	k.CacheReadTokens += other.CacheReadTokens
	k.WithoutUsage += other.WithoutUsage
	k.WaitTotalMS += other.WaitTotalMS
}

// add adds another node's calls. What a node learns from responses is taken from the node that has had more.
func (b *backendView) add(other backendView) {
	b.RecentFailures = max(b.RecentFailures, other.RecentFailures)
	if len(b.Quotas) == 0 {
		b.Quotas = other.Quotas
	}
	if len(b.Models) == 0 {
		b.Models = other.Models
	}
	if b.Load == nil || other.Load == nil {
		return
	}
	if other.Load.Calls > b.Load.Calls {
		b.Quotas, b.PromptCache, b.Load.MaxConcurrent = other.Quotas, other.PromptCache, other.Load.MaxConcurrent
	}
	b.Load.Calls += other.Load.Calls
	if !b.Paused { // a paused backend already has the calls of all nodes
		b.Load.InFlight += other.Load.InFlight
	}
}
