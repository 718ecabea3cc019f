package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestFleetClientsReachTheOwnerOrAvoidIt(t *testing.T) {
	f := &fleet{}
	for range 3 {
		c := &fleetCluster{}
		for i := range 3 {
			c.nodes = append(c.nodes, &fleetNode{id: fmt.Sprint("node-", i+1)})
		}
		f.clusters = append(f.clusters, c)
	}
	owners := make(map[*fleetNode]bool)
	for user := range 200 {
		owner := f.nodeFor(user, atOwner)
		owners[owner] = true
		if f.nodeFor(user, atOwner) != owner || f.nodeFor(user, atOtherNode) == owner {
			t.Fatalf("user %d has no fixed owner, or a forwarded request goes to it", user)
		}
	}
	if len(owners) != 9 {
		t.Errorf("%d of 9 nodes own a user", len(owners))
	}
}

func TestFleetReportComparesTheSameRounds(t *testing.T) {
	report := fleetReport{Costs: []fleetCost{
		{Work: "job, at the owner", Nodes: threeNodes, CPU: []float64{1, 1, 1}},
		{Work: forwardedJob, Nodes: threeNodes, CPU: []float64{100, 200, 400}},
		{Work: forwardedJob, Nodes: nineNodes, CPU: []float64{150, 240, 520}},
		{Work: forwardedJob, Nodes: threeOfThree, CPU: []float64{150, 240, 500}},
	}}
	var out strings.Builder
	if err := report.write(&out); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"9 240 1.30 (1.20-1.50) 1.00 (1.00-1.04)", "to 3 <= 1.1 1.3 MISS", "to 3x3 <= 1.1 1 ok"} {
		if !strings.Contains(text, want) {
			t.Errorf("the report lacks %q:\n%s", want, out.String())
		}
	}
}

func TestSampleIsReadFromMetrics(t *testing.T) {
	const metrics = "# HELP a_total A.\n# TYPE a_total counter\na_total_other 1\na_total 1.5e+06\n"
	if a, b := sampleOf(metrics, "a_total"), sampleOf(metrics, "b_total"); a != 1.5e6 || b != 0 {
		t.Errorf("got %v and %v", a, b)
	}
}
