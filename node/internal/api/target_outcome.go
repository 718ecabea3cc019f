package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func (l *targetList) warnf(kind, format string, args ...any) {
	l.Warnings = append(l.Warnings, client.Warning{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (l *targetList) warnOfMissingNodes() {
	if len(l.MissingNodes) > 0 {
		l.warnf("unconfirmed", "%s did not confirm it", strings.Join(l.MissingNodes, ", "))
	}
}

// place names the nodes of a scope, after a space.
func (h *handler) place(scope fanout.Scope) string {
	switch {
	case h.Pauses.Alone():
		return ""
	case scope == fanout.Node:
		return " on this node"
	case h.Regions == nil:
		return " in the cluster"
	case scope == fanout.Fleet:
		return " in all regions"
	}
	return " in region " + h.Region
}

func (h *handler) backendName(b pauses.View) string {
	return "backend " + b.Name + " of route " + h.Via.Routes().NameOfPool(b.Pool)
}

// hostName names a host with the routes that stop with it.
func (h *handler) hostName(host string) string {
	if h.Via == nil {
		return host
	}
	names := h.Via.Routes().NamesAt(host)
	if len(names) == 0 {
		return host
	}
	return host + " and its route " + strings.Join(names, ", route ")
}

// routesOfNode names the routes that a change of a host at only this node reaches. It warns of the others.
func (h *handler) routesOfNode(list *targetList, q pauseRequest) (changed []string) {
	if h.Via == nil {
		return nil
	}
	for _, name := range h.Via.Routes().NamesAt(q.host) {
		owner, local := h.Via.Owner(name)
		switch {
		case local || h.Cluster == nil:
			changed = append(changed, "route "+name+h.place(fanout.Region))
			continue
		case owner == "":
			changed = append(changed, "route "+name+" for the users that this node owns")
		}
		if q.paused {
			list.warnf("only_this_node", "route %s still gets calls through %s (aquifer targets pause %[1]s stops them)",
				name, cmp.Or(owner, "the other nodes"))
		}
	}
	return changed
}

func stateOf(v pauses.View) client.BackendState {
	return client.BackendState{PoolID: v.Pool, Name: v.Name, State: v.State}
}

// describePause adds the summary and the warnings of a pause or a resume. before holds the other regions' earlier
// states, which the node follows only during a pause.
func (h *handler) describePause(list *targetList, q pauseRequest, before []pauses.RegionView) {
	var seen client.TargetList
	for _, b := range list.Backends {
		seen.Backends = append(seen.Backends, stateOf(b))
	}
	if q.paused || q.scope == fanout.Fleet {
		before = nil
	}
	before = slices.DeleteFunc(before, func(v pauses.RegionView) bool { return v.State == "unknown" })
	for _, r := range pauses.MergeViews(slices.Clone(list.OtherRegions), before) {
		view := client.RegionBackend{Region: r.Region, BackendState: stateOf(r.View)}
		seen.OtherRegions = append(seen.OtherRegions, view)
	}
	reach := fanout.Region
	if q.scope == fanout.Fleet && len(seen.OtherRegions) > 0 {
		reach = fanout.Fleet
	}
	var changed []string
	if list.OnlyThisNode {
		changed = append([]string{q.host + h.place(fanout.Node)}, h.routesOfNode(list, q)...)
	} else if q.host != "" {
		changed = append(changed, h.hostName(q.host)+h.place(reach))
	}
	for _, b := range list.Backends {
		if b.Name != client.WholeHost {
			changed = append(changed, h.backendName(b)+h.place(reach))
		}
	}
	list.Summary = map[bool]string{true: "Paused ", false: "Resumed "}[q.paused] + strings.Join(changed, ", and ") + "."
	if list.OnlyThisNode && cmp.Or(q.scope, fanout.Node) != fanout.Node {
		rest := map[bool]string{true: "the others still send it their jobs", false: "any pause at the others remains"}
		list.warnf("only_this_node", "%s is another server at each node, so %s", q.host, rest[q.paused])
	}
	list.warnOfMissingNodes()
	list.Warnings = append(list.Warnings, seen.RegionWarnings(q.paused)...)
	for _, b := range q.spared {
		if isPaused := b.State != "running"; isPaused != q.paused {
			state := map[bool]string{true: "is still paused", false: "still gets calls"}[isPaused]
			list.warnf("backend", "%s has the same address, and %s", h.backendName(b), state)
		}
	}
}

// describeLimits adds the summary and the warnings of a change of limits.
func (h *handler) describeLimits(list *targetList, host string, reach fanout.Scope, o store.Override) {
	list.Summary = "Removed the override of " + host + h.place(reach) + "."
	if !o.Empty() {
		list.Summary = "Limited " + host + " to " + pauses.DescribeLimits(o) + h.place(reach) + "."
	}
	list.warnOfMissingNodes()
	for _, t := range list.Targets {
		isShare := t.Shared != nil && t.Shared.MaxConcurrent > 0
		if t.MaxConcurrent.Configured < float64(o.MaxConcurrent) && !isShare {
			list.warnf("lower_limit", "its backends allow this node only %v requests at once", t.MaxConcurrent.Configured)
		}
	}
}
