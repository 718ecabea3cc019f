package main

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRequestAvoidsOrReachesItsOwner(t *testing.T) {
	c := &fleetCluster{}
	for i := range 3 {
		c.nodes = append(c.nodes, &fleetNode{id: fmt.Sprint("node-", i+1)})
	}
	for user := range 200 {
		owner := c.nodes[c.ownerOf(userID(user))]
		if c.nodeFor(user, fleetWork{forwarded: true}) == owner {
			t.Fatalf("a forwarded request of user %d goes to its owner", user)
		}
		if c.nodeFor(user, fleetWork{toOwner: true}) != owner {
			t.Fatalf("a request of user %d misses its owner", user)
		}
	}
}

func TestCapacityIsDerivedFromTheSameRounds(t *testing.T) {
	const s = time.Second
	lone := &capacityRow{rounds: []fleetUsage{{nodeCPU: []time.Duration{s}, segments: 6000}, {nodeCPU: []time.Duration{2 * s}, segments: 6000}}}
	row := &capacityRow{cluster: &fleetCluster{nodes: make([]*fleetNode, 3)}, lone: lone, rounds: []fleetUsage{
		{nodeCPU: []time.Duration{s, s / 4, s / 4}, segments: 7000, valkeyBytes: 2e6},
		{nodeCPU: []time.Duration{4 * s, s, s}, segments: 8000, valkeyBytes: 3e6},
	}}
	for calls, want := range map[bool]string{false: "1.50 (1.00-2.00) 3750 0.75 0 0.0 2500", true: "0.75 (0.50-1.00) 3750"} {
		row.calls = calls
		var out strings.Builder
		if err := (fleetReport{Costs: []fleetCost{row.cost(1000)}}).write(&out); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
			t.Errorf("the report lacks %q:\n%s", want, out.String())
		}
	}
}

func TestCapacityForStreamsIsThatOfTheBusiestNode(t *testing.T) {
	const s = time.Second
	c := &fleetCluster{build: fleetBuild{name: nodeName}, nodes: make([]*fleetNode, 3)}
	row := &streamRow{work: streamWorks[0], cluster: c}
	row.lone = &capacityRow{rounds: []fleetUsage{{nodeCPU: []time.Duration{2 * s}}, {nodeCPU: []time.Duration{3 * s}}}}
	row.rounds = []fleetUsage{{nodeCPU: []time.Duration{s, 3 * s, s}}, {nodeCPU: []time.Duration{s, 3 * s, 5 * s}}}
	var out strings.Builder
	if err := (fleetReport{Streams: []streamCost{row.cost(1, 1000)}}).write(&out); err != nil {
		t.Fatal(err)
	}
	const want = "1.90 (1.80-2.00) >= 2.5 MISS 1000 1000"
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("the report lacks %q:\n%s", want, out.String())
	}
}

func TestSampleIsReadFromMetrics(t *testing.T) {
	const metrics = "# HELP a_total A.\n# TYPE a_total counter\na_total_other 1\na_total 1.5e+06\n"
	if a, b := sampleOf(metrics, "a_total"), sampleOf(metrics, "b_total"); a != 1.5e6 || b != 0 {
		t.Errorf("got %v and %v", a, b)
	}
}
