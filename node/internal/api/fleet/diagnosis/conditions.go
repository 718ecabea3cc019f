package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// maxConditions caps the notices of each kind of Condition.
const maxConditions = 10

// Condition is a state of a node that lasts until an operator ends it.
type Condition struct {
	// Kind is paused, limited, or the state of a receiver's webhooks: rejected or failed.
	Kind string `json:"kind"`
	Name string `json:"name"` // of a host or a backend
	// Route is set for a backend. It is the value of the parameter route that selects its pool.
	Route string `json:"route,omitempty"`
	// HostRoutes names the routes that are paused with a host, separated by spaces.
	HostRoutes string `json:"host_routes,omitempty"`
	// Jobs is the backlog of a paused host.
	Jobs int `json:"jobs,omitzero"`
	// Limits describes an override's limits.
	Limits string `json:"limits,omitempty"`
	// Reach is node or region if the command that ends the condition cannot cover more.
	Reach string `json:"reach,omitempty"`
	// Scope is that of the command that has set an override.
	Scope fanout.Scope `json:"scope,omitempty"`
	At    int64        `json:"at"` // Unix ms
}

// conditionGroup is the equal conditions of several nodes. It has their latest time, and the widest scope.
type conditionGroup struct {
	Condition
	nodes []Node
}

// checkConditions gives one notice for the equal conditions of the nodes in the scope. The latest come first.
func (d *diagnosis) checkConditions() {
	byKey := make(map[Condition]conditionGroup)
	for _, n := range d.inScope() {
		for _, c := range n.Conditions {
			key := Condition{Kind: c.Kind, Name: c.Name, Route: c.Route, Limits: c.Limits, Reach: c.Reach}
			g := byKey[key]
			c.HostRoutes += " " + g.HostRoutes
			c.At = max(c.At, g.At)
			c.Scope = wider(c.Scope, g.Scope)
			// A node counts once, however many of its conditions have the key.
			if !slices.ContainsFunc(g.nodes, func(m Node) bool { return m.ID == n.ID }) {
				g.nodes = append(g.nodes, n)
			}
			byKey[key] = conditionGroup{c, g.nodes}
		}
	}
	counts := make(map[string]int)
	for _, g := range slices.SortedFunc(maps.Values(byKey), func(a, b conditionGroup) int {
		return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Route, b.Route))
	}) {
		if counts[g.Kind]++; counts[g.Kind] <= maxConditions {
			d.reportCondition(g)
		}
	}
	if counts["paused"] > maxConditions || counts["limited"] > maxConditions {
		d.Noticef("More targets are paused or limited. `aquifer targets --fleet` lists them.")
	}
}

func wider(a, b fanout.Scope) fanout.Scope {
	order := []fanout.Scope{fanout.Node, fanout.Region, fanout.Fleet}
	return order[max(slices.Index(order, a), slices.Index(order, b), 0)]
}

func (d *diagnosis) reportCondition(g conditionGroup) {
	scope, place := d.commandScope(g)
	verb := map[string]string{"paused": "targets resume", "limited": "targets limit --clear"}[g.Kind]
	verb = cmp.Or(verb, "job redrive --webhook-only --webhook "+g.Kind+" --receiver")
	command := "aquifer " + verb + " " + display.ShellWord(g.Name)
	name := g.Name
	if g.Route != "" {
		command += " --route " + display.ShellWord(g.Route)
		name += " of route " + g.Route
	}
	if scope == fanout.Fleet || scope == fanout.Region && g.Kind == "limited" { // the others default to the region
		command += " --" + string(scope)
	} else if g.Scope == fanout.Fleet && g.Reach == "region" {
		command += " --fleet"
	}
	noticef := d.noticesWith(fleetwire.Notice{
		Kind: g.Kind, Subject: g.Name, Route: g.Route, Nodes: idsOf(g.nodes), At: g.At, Limits: g.Limits,
		Command: command, Scope: string(scope),
	})
	age := max(d.Now.Sub(time.UnixMilli(g.At)), 0).Round(time.Second)
	run := "`" + command + "`" + place
	switch g.Kind {
	case "paused":
		where := ids(g.nodes)
		if routes := slices.Compact(slices.Sorted(strings.FieldsSeq(g.HostRoutes))); len(routes) > 0 {
			where += ", with its route " + strings.Join(routes, ", route ")
		}
		noticef("%s was paused %v ago at %s. To resume it, run %s.", name, age, where, run)
	case "limited":
		noticef("%s was limited %v ago at %s, to %s. To remove the override, run %s.",
			g.Name, age, ids(g.nodes), g.Limits, run)
	default:
		outcome := map[string]string{"rejected": "were rejected", "failed": "have failed"}[g.Kind]
		noticef("Webhooks to %s %s at %s, the latest %v ago. To send them again, run %s.",
			g.Name, outcome, ids(g.nodes), age, run)
	}
}

// commandScope returns the scope with which a command at Self ends a condition, or else says where to run it.
// That scope is at least the override's own, so that the command also covers the nodes that are away.
func (d *diagnosis) commandScope(g conditionGroup) (_ fanout.Scope, place string) {
	atOthers := slices.ContainsFunc(g.nodes, func(n Node) bool { return n.ID != d.Self.ID })
	elsewhere := slices.ContainsFunc(g.nodes, func(n Node) bool { return n.Region != d.Self.Region })
	here := slices.ContainsFunc(g.nodes, func(n Node) bool { return n.Region == d.Self.Region })
	switch {
	case g.Reach == "region" && g.Scope == fanout.Fleet && here:
		return fanout.Fleet, ""
	case g.Reach == "region" && g.Scope == fanout.Fleet:
		return "", " with the --server of one of these nodes"
	case g.Reach == "node" && atOthers:
		return "", " with the --server of each of these nodes"
	case g.Reach == "region" && elsewhere:
		return "", " with the --server of one of these nodes in each region"
	case elsewhere:
		return fanout.Fleet, ""
	case atOthers || g.Kind != "limited":
		return wider(g.Scope, fanout.Region), ""
	}
	return g.Scope, ""
}
