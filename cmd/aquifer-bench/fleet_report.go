package main

import (
	"fmt"
	"io"
	"slices"
)

// forwardedGoal is the most that a forwarded job may cost in a cluster of nine nodes, as a ratio to its cost in a cluster of three.
const forwardedGoal = 1.1

func (r fleetReport) write(w io.Writer) error {
	fmt.Fprintln(w, r.Machine)
	return writeTables(w, r.costsTable(), checksTable("work", r.checks()), r.largeTable(), r.requestsTable())
}

// ratio returns the ratios of two fleets' CPU times in the rounds of one kind of request. It returns false if either has none.
func (r fleetReport) ratio(work, nodes, to string) (spread, bool) {
	rounds := func(nodes string) []float64 {
		i := slices.IndexFunc(r.Costs, func(c fleetCost) bool { return c.Work == work && c.Nodes == nodes })
		if i < 0 {
			return nil
		}
		return r.Costs[i].CPU
	}
	var ratios []float64
	a, b := rounds(nodes), rounds(to)
	for i := range min(len(a), len(b)) {
		ratios = append(ratios, a[i]/b[i])
	}
	return spreadOf(ratios), len(ratios) > 0
}

func (r fleetReport) checks() (list []check) {
	for _, to := range []string{threeNodes, threeOfThree} {
		if ratio, ok := r.ratio(forwardedJob, nineNodes, to); ok {
			list = append(list, atMost(forwardedJob, "CPU time with 9 nodes, to "+to, ratio.Median, forwardedGoal))
		}
	}
	return list
}

func (r fleetReport) costsTable() table {
	t := table{head: []string{"each", "nodes", "CPU µs", "to 3", "to 3x3", "forwards", "key lookups", "Valkey µs", "Valkey bytes"}}
	for _, c := range r.Costs {
		ratio := func(to string) string {
			s, ok := r.ratio(c.Work, c.Nodes, to)
			if !ok || c.Nodes == to {
				return "-"
			}
			return s.withRange()
		}
		t.add(c.Work, c.Nodes, fmt.Sprintf("%.0f", spreadOf(c.CPU).Median), ratio(threeNodes), ratio(threeOfThree),
			fmt.Sprintf("%.2f", c.Forwards), fmt.Sprintf("%.2f", c.KeyLookups), fmt.Sprintf("%.0f", c.ValkeyCPU), fmt.Sprintf("%.0f", c.ValkeyBytes))
	}
	return t
}

func (r fleetReport) largeTable() table {
	t := table{head: []string{
		"membership", "nodes", "idle CPU ms/s/node", "idle KB/s/node", "RSS MB/node", "Valkey ms/s", "join s", "kill s",
	}}
	for _, l := range r.Large {
		t.add(l.Provider, fmt.Sprint(l.Nodes), fmt.Sprintf("%.1f", l.IdleCPU), fmt.Sprintf("%.1f", l.IdleBytes/1e3), megabytes(l.IdleRSS),
			fmt.Sprintf("%.1f", l.IdleValkeyCPU), fmt.Sprintf("%.1f", l.Join), fmt.Sprintf("%.1f", l.Kill))
	}
	return t
}

func (r fleetReport) requestsTable() table {
	t := table{head: []string{"membership", "each", "forwards", "key lookups"}}
	for _, l := range r.Large {
		for _, c := range l.Requests {
			t.add(l.Provider, c.Work, fmt.Sprintf("%.2f", c.Forwards), fmt.Sprintf("%.2f", c.KeyLookups))
		}
	}
	return t
}
