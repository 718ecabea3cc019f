package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxConditions caps the notices of each kind of Condition.
const maxConditions = 10

// Condition is a state of a node that lasts until an operator ends it.
type Condition struct {
	// Kind is paused, limited, or the state of a receiver's webhooks: rejected or failed.
	Kind string `json:"kind"`
	Name string `json:"name"` // of a host or a backend
	// Limits describes an override's limits.
	Limits string `json:"limits,omitempty"`
	// Reach is node or region if the command that ends the condition cannot cover more.
	Reach string `json:"reach,omitempty"`
	At    int64  `json:"at"` // Unix ms
}

// checkConditions gives one notice for the equal conditions of all nodes. The latest come first.
func (d *diagnosis) checkConditions() {
	nodes, latest := make(map[Condition][]Node), make(map[Condition]int64)
	for _, n := range d.Nodes {
		for _, c := range n.Conditions {
			at := c.At
			c.At = 0
			if !slices.ContainsFunc(nodes[c], func(m Node) bool { return m.ID == n.ID }) { // one name may stand for a host and backends
				nodes[c] = append(nodes[c], n)
			}
			latest[c] = max(latest[c], at)
		}
	}
	counts := make(map[string]int)
	for _, c := range slices.SortedFunc(maps.Keys(nodes), func(a, b Condition) int {
		return cmp.Or(cmp.Compare(latest[b], latest[a]), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	}) {
		if counts[c.Kind]++; counts[c.Kind] <= maxConditions {
			d.reportCondition(c, nodes[c], max(d.Now.Sub(time.UnixMilli(latest[c])), 0).Round(time.Second))
		}
	}
	if counts["paused"] > maxConditions || counts["limited"] > maxConditions {
		d.Noticef("More targets are paused or limited. `aquifer targets --fleet` lists them.")
	}
}

func (d *diagnosis) reportCondition(c Condition, nodes []Node, age time.Duration) {
	run := func(command string) string { return d.command(command+" "+shellWord(c.Name), c, nodes) }
	switch c.Kind {
	case "paused":
		d.Noticef("%s was paused %v ago at %s. To resume it, run %s.", c.Name, age, ids(nodes), run("targets resume"))
	case "limited":
		d.Noticef("%s was limited %v ago at %s, to %s. To remove the override, run %s.",
			c.Name, age, ids(nodes), c.Limits, run("targets limit --clear"))
	default:
		outcome := map[string]string{"rejected": "were rejected", "failed": "have failed"}[c.Kind]
		d.Noticef("Webhooks to %s %s at %s, the latest %v ago. To send them again, run %s.",
			c.Name, outcome, ids(nodes), age, run("job redrive --webhook-only --webhook "+c.Kind+" --receiver"))
	}
}

// command returns a command for Self, with the flag that makes it reach some nodes, or else says where to run it.
func (d *diagnosis) command(text string, c Condition, nodes []Node) string {
	elsewhere := slices.ContainsFunc(nodes, func(n Node) bool { return n.Region != d.Self.Region })
	var place string
	switch {
	case c.Reach == "node" && len(d.Nodes) > 1:
		place = " with the --server of each of these nodes"
	case c.Reach == "region" && elsewhere:
		place = " with the --server of one of these nodes in each region"
	case elsewhere:
		text += " --fleet"
	case c.Kind == "limited" && len(d.Nodes) > 1:
		text += " --region"
	}
	return fmt.Sprintf("`aquifer %s`%s", text, place)
}

// shellWord quotes a name unless a shell reads it as it is. A client chooses the host of a webhook.
func shellWord(name string) string {
	if strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789.-_:@") == "" {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}
