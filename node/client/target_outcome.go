package client

import (
	"fmt"
	"slices"
	"strings"
)

// The node calls the functions of this file for its responses, so the console and the command line agree.

// WholeHost is the name under which a node lists the pause of a host or a route among the backends.
const WholeHost = "all calls"

// Status names a target's state for an operator.
func (t Target) Status() string {
	switch {
	case t.State == "paused" || t.RPS.Source == "paused":
		return "paused"
	case t.PausedNodes == 1:
		return "paused on 1 node"
	case t.PausedNodes > 1:
		return fmt.Sprintf("paused on %d nodes", t.PausedNodes)
	case t.RPS.Source == "pool_empty":
		return "no members"
	case t.RPS.Source == "target_down":
		return "down"
	}
	return t.State
}

// Warning is something that a change of a target has left. The OpenAPI document lists the kinds.
type Warning struct {
	Kind string `json:"kind"`
	Text string `json:"text"`
}

// RegionStates returns those of l.OtherRegions that concern l.Backends. A stopped node leaves the state of a host
// unknown. As in this region, that does not fail the pause of a backend at that host.
func (l TargetList) RegionStates() []RegionBackend {
	all := slices.DeleteFunc(slices.Clone(l.OtherRegions), func(r RegionBackend) bool {
		return !slices.ContainsFunc(l.Backends, func(b BackendState) bool { return b.PoolID == r.PoolID && b.Name == r.Name })
	})
	return slices.DeleteFunc(slices.Clone(all), func(r RegionBackend) bool {
		isBackendThere := func(b RegionBackend) bool { return b.Region == r.Region && b.Name != WholeHost }
		return r.Name == WholeHost && r.State == "unknown" && slices.ContainsFunc(all, isBackendThere)
	})
}

// RegionsIn names the other regions in which the servers of l.Backends are in one of some states.
func (l TargetList) RegionsIn(states ...string) string {
	var names []string
	for _, r := range l.RegionStates() {
		if name := "region " + r.Region; slices.Contains(states, r.State) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// RegionWarnings returns what the other regions have left of a pause or a resume.
func (l TargetList) RegionWarnings(paused bool) (all []Warning) {
	warn := func(kind, format string, states ...string) {
		if names := l.RegionsIn(states...); names != "" {
			all = append(all, Warning{kind, fmt.Sprintf(format, names)})
		}
	}
	if paused {
		warn("region_running", "the same address is still in use in %s", "running")
	} else {
		warn("region_paused", "the same address is still paused in %s", "draining", "paused")
	}
	warn("region_unknown", "no confirmation from %s, which may use the same server", "unknown")
	return all
}
