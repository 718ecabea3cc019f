package api

import (
	"slices"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
)

func TestLimitsOfNodesAreJoinedOnlyIfTheyAreTheSame(t *testing.T) {
	report := func(node string, turns bool, rule apiwire.LimitRule) []apiwire.LimitTotal {
		share := apiwire.LimitShare{Node: node, Holds: rule.Total, RegionNodes: 3}
		return []apiwire.LimitTotal{{LimitRule: rule, Turns: turns, Shares: []apiwire.LimitShare{share}}}
	}
	file := apiwire.LimitRule{Name: "max_concurrent", Total: 1, Origin: apiwire.OriginFile, Scope: "region"}
	override := apiwire.LimitRule{Name: "max_concurrent", Total: 5, Origin: apiwire.OriginOverride, Scope: "node", Of: "c"}
	limits := addTotals(report("a", true, file), report("b", true, file))
	if got := totalOf(limits, "max_concurrent"); got != 1 {
		t.Errorf("two nodes that take turns at one slot have the total %v", got)
	}
	limits = addTotals(limits, report("c", false, override))
	if got := totalOf(limits, "max_concurrent"); got != 0 {
		t.Errorf("the total is %v, although a node has a limit of its own", got)
	}
	describeTotals(limits, false)
	var got []string
	for _, l := range limits {
		got = append(append(got, l.Summary), l.Division...)
	}
	want := []string{
		"1 at once in total for the cluster, from the YAML file",
		"The nodes take turns, because there are fewer slots than nodes",
		"5 at once for node c, from an override",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPercentilesOfSeveralNodesAreUpperBounds(t *testing.T) {
	route := routeView{Keys: []keyView{{Model: "large", Calls: 9, WaitP50MS: 10}, {Model: "small", Calls: 1, WaitP50MS: 7}}}
	route.add(routeView{Keys: []keyView{{Model: "large", Calls: 1, WaitP50MS: 500}, {Model: "small", Waiting: 2}}})
	if len(route.Keys) != 2 {
		t.Fatalf("got the rows %+v, want two", route.Keys)
	}
	if k := route.Keys[0]; k.Calls != 10 || k.WaitP50MS != 500 || !k.WaitsAtMost {
		t.Errorf("the calls of two nodes are %+v", k)
	}
	if k := route.Keys[1]; k.Waiting != 2 || k.WaitP50MS != 7 || k.WaitsAtMost {
		t.Errorf("the finished calls of one node are %+v", k)
	}
}
