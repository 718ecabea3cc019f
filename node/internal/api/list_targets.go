package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// minPeerTop is how many targets a peer lists at least, so that a sum has the backlogs that are small on some nodes.
const minPeerTop = 200

// targetDown is the source of the rate of a target that is down.
const targetDown = "target_down"

// targetReport is the body of GET /targets.
type targetReport struct {
	Targets []summedTarget `json:"targets"`
	Total   *int           `json:"total,omitzero"` // the number of targets before top was applied
	pauses.Status
	coverage
}

// summedTarget is a target of one node, or the sum over several.
type summedTarget struct {
	apiwire.Target
	// PausedNodes counts the nodes that have paused the host. State is paused only if all have.
	PausedNodes int `json:"paused_nodes,omitzero"`
	// With a scope, Status is the state in an operator's words, and Overrides has each override of the limits.
	Status    string          `json:"status,omitzero"`
	Overrides []limitOverride `json:"overrides,omitempty"`
	// Limits is present with a scope, and for a peer.
	Limits []apiwire.LimitTotal `json:"limits,omitempty"`
}

// limitOverride is an override of a host's limits, with the number of nodes that have it.
type limitOverride struct {
	RPS           float64 `json:"rps,omitzero"`
	MaxConcurrent int     `json:"max_concurrent,omitzero"`
	Until         int64   `json:"until,omitzero"`
	Scope         string  `json:"scope,omitzero"`
	Nodes         int     `json:"nodes"`
}

// addOverrides adds the overrides of a node's or a region's target to sum.
func addOverrides(sum []limitOverride, t summedTarget) []limitOverride {
	if o := t.Ordered; t.Overrides == nil && o != nil && (o.RPS > 0 || o.MaxConcurrent > 0) {
		t.Overrides = []limitOverride{{o.RPS, o.MaxConcurrent, o.Until, o.Scope, 1}}
	}
	for _, o := range t.Overrides {
		same := func(s limitOverride) bool {
			return s == limitOverride{o.RPS, o.MaxConcurrent, o.Until, o.Scope, s.Nodes}
		}
		if at := slices.IndexFunc(sum, same); at >= 0 {
			sum[at].Nodes += o.Nodes
		} else {
			sum = append(sum, o)
		}
	}
	return sum
}

// markDown marks the targets of the routes that are down, whether or not work waits for them.
func (h *handler) markDown(targets []summedTarget) {
	if h.Via == nil {
		return
	}
	for _, route := range h.Via.Down() {
		at := slices.IndexFunc(targets, func(t summedTarget) bool { return t.Target.Target == route.Target() })
		if at >= 0 {
			targets[at].RPS.Effective = 0
			targets[at].RPS.Source = targetDown
		}
	}
}

// targets serves GET /targets.
func (h *handler) targets(w http.ResponseWriter, r *http.Request) int {
	params := r.URL.Query()
	top, err := strconv.Atoi(params.Get("top"))
	if params.Has("top") && (err != nil || top < 1) {
		return h.fail(w, r, fault.New(fault.Invalid, "top must be a positive integer, got %q", params.Get("top")))
	}
	scope, err := fanout.ParseScope(params.Get("scope"), "")
	if err != nil {
		return h.fail(w, r, err)
	}
	contains := strings.ToLower(params.Get("contains"))
	report := targetReport{Targets: []summedTarget{}, Status: h.Pauses.Paused()}
	ownTop := top
	if top > 0 && scope != "" && !h.Pauses.Alone() {
		ownTop = max(top, minPeerTop)
	}
	own, total := h.Targets.Targets(contains, ownTop)
	for _, t := range own {
		target := summedTarget{Target: t}
		if isSummed(r, scope) {
			target.Limits = h.Targets.Limits(t.Target, t.Host)
		}
		report.Targets = append(report.Targets, target)
	}
	h.markDown(report.Targets)
	if scope != "" {
		forPeers := url.Values{"contains": {contains}}
		if top > 0 {
			forPeers.Set("top", strconv.Itoa(max(top, minPeerTop)))
		}
		total = max(total, h.addOtherTargets(r.Context(), &report, scope, forPeers))
	}
	if top > 0 {
		slices.SortFunc(report.Targets, func(a, b summedTarget) int {
			return cmp.Or(cmp.Compare(b.Backlog, a.Backlog), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Target.Target, b.Target.Target))
		})
		report.Targets, report.Total = report.Targets[:min(top, len(report.Targets))], &total
	}
	for _, t := range report.Targets {
		describeTotals(t.Limits, h.Pauses.Alone())
	}
	return writeJSON(w, http.StatusOK, report)
}

// addOtherTargets adds the targets of the other nodes in a scope. It returns their number, or a lower bound if a peer has cut its list.
func (h *handler) addOtherTargets(ctx context.Context, report *targetReport, scope fanout.Scope, params url.Values) (total int) {
	parts, covered, missing := gather(ctx, h, scope, "/targets?"+params.Encode(), *report)
	report.coverage, report.Targets = covered, sumTargets(parts, covered.Nodes)
	for _, part := range parts {
		missing = append(missing, part.MissingNodes...)
		if part.Total != nil {
			total = max(total, *part.Total)
		}
	}
	report.MissingNodes = slices.Compact(slices.Sorted(slices.Values(missing)))
	return max(total, len(report.Targets))
}

// sumTargets merges the lists of nodes and regions, in the order of Targets.Targets.
func sumTargets(parts []targetReport, nodes int) []summedTarget {
	byName, paused, hasTarget := make(map[[2]string]apiwire.Target), make(map[string]int), make(map[string]bool)
	overrides := make(map[string][]limitOverride)
	limits := make(map[string][]apiwire.LimitTotal)
	var all []apiwire.Target
	for _, part := range parts {
		counted := make(map[string]bool) // a host may have two schemes
		for _, t := range part.Targets {
			if t.State == "paused" {
				t.PausedNodes = max(t.PausedNodes, 1)
			}
			if !counted[t.Host] {
				counted[t.Host], paused[t.Host] = true, paused[t.Host]+t.PausedNodes
				overrides[t.Host] = addOverrides(overrides[t.Host], t)
				limits[t.Host] = addTotals(limits[t.Host], t.Limits)
			}
			all, hasTarget[t.Host] = append(all, t.Target), hasTarget[t.Host] || t.Target.Target != ""
		}
	}
	slices.SortStableFunc(all, func(a, b apiwire.Target) int { return cmp.Compare(b.Backlog, a.Backlog) })
	for _, t := range all {
		name := [2]string{t.Target, t.Host}
		if sum, ok := byName[name]; ok {
			byName[name] = addTarget(sum, t)
		} else if t.Target != "" || !hasTarget[t.Host] {
			byName[name] = t
		}
	}
	sums := []summedTarget{}
	for _, t := range byName {
		if t.State = "running"; paused[t.Host] == nodes {
			t.State = "paused"
		}
		t = capToTotals(t, nodes)
		t.RPS.Total, t.MaxConcurrent.Total = totalOf(limits[t.Host], "rps"), totalOf(limits[t.Host], "max_concurrent")
		shown := client.Target{State: t.State, PausedNodes: paused[t.Host], RPS: client.Limit{Source: t.RPS.Source}}
		sums = append(sums, summedTarget{t, paused[t.Host], shown.Status(), overrides[t.Host], limits[t.Host]})
	}
	slices.SortFunc(sums, func(a, b summedTarget) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.Target.Target, "~"), cmp.Or(b.Target.Target, "~")), cmp.Compare(a.Host, b.Host))
	})
	return sums
}

// capToTotals lowers a sum of the given number of nodes to the totals that they share. Nodes that take turns at a slot
// each report the whole slot, and its rate.
func capToTotals(sum apiwire.Target, nodes int) apiwire.Target {
	total := sum.Shared
	if total == nil || (total.Regions < 2 && nodes > total.Nodes) { // each region may have the whole total
		return sum
	}
	part := 1.0
	if slots := float64(total.MaxConcurrent); slots > 0 && sum.MaxConcurrent.Effective > slots {
		part, sum.MaxConcurrent.Effective = slots/sum.MaxConcurrent.Effective, slots
	}
	rps := cmp.Or(total.RPS, maxRate)
	sum.RPS.Effective = min(sum.RPS.Effective, rps)
	if part < 1 && sum.Bottleneck != nil && sum.Bottleneck.RPS > 0 {
		b := *sum.Bottleneck
		if b.Limit == waitreason.LimitConcurrency {
			b.RPS *= part
		}
		b.RPS = min(b.RPS, rps)
		sum.Bottleneck = &b
		sum.DrainMS = max(sum.DrainMS, int64(1000*float64(sum.Backlog-sum.InFlight)/b.RPS))
	}
	return sum
}

// addTarget adds a node's target to that of the node with the largest backlog, which describes the rest. The limits of an idle node
// do not count, because they drain nothing.
func addTarget(sum, t apiwire.Target) apiwire.Target {
	sum.Backlog, sum.InFlight, sum.ActiveQueues = sum.Backlog+t.Backlog, sum.InFlight+t.InFlight, sum.ActiveQueues+t.ActiveQueues
	if t.RPS.Source == targetDown && sum.Backlog == 0 { // only the owner of a route may know
		sum.RPS = t.RPS
	}
	if t.Backlog == 0 {
		return sum
	}
	sum.RPS.Effective = min(sum.RPS.Effective+t.RPS.Effective, maxRate)
	sum.MaxConcurrent.Effective += t.MaxConcurrent.Effective
	sum.DrainMS = max(sum.DrainMS, t.DrainMS)
	if sum.Bottleneck != nil && t.Bottleneck != nil {
		b := *sum.Bottleneck
		b.RPS += t.Bottleneck.RPS
		sum.Bottleneck = &b
	}
	return sum
}
