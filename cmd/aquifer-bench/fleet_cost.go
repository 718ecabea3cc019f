package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The names of the fleets that the report compares.
const (
	threeNodes   = "3"
	nineNodes    = "9"
	threeOfThree = "3x3"
)

const forwardedJob = "job, forwarded"

// fleetCost is the cost of one kind of request in one fleet. The figures are for each request.
type fleetCost struct {
	Work  string `json:"work"`
	Nodes string `json:"nodes"`
	// CPU has the summed CPU time of the nodes in each round, in microseconds.
	CPU []float64 `json:"cpu_us"`
	// The other figures are means of all rounds.
	peerRequests
	ValkeyCPU   float64 `json:"valkey_cpu_us,omitempty"`
	ValkeyBytes float64 `json:"valkey_rss_bytes,omitempty"`
}

// measureCosts starts fleets of several sizes, and runs each kind of request against all of them at the same time.
func (r *fleetRig) measureCosts(ctx context.Context, replicated bool) (costs []fleetCost, _ error) {
	works := []fleetWork{
		{name: "job, at the owner", at: atOwner},
		{name: forwardedJob, at: atOtherNode},
		{name: "call, at the owner", at: atOwner, calls: true},
		{name: "call, forwarded", at: atOtherNode, calls: true},
		{name: "user's first job, forwarded", at: atOtherNode, newUsers: true},
	}
	if replicated {
		works = []fleetWork{{name: "replicated job, at the owner", at: atOwner}, {name: "replicated job, forwarded", at: atOtherNode}}
	}
	fleets, err := r.startFleets(ctx, replicated)
	if err != nil {
		return nil, err
	}
	for _, w := range works {
		able := slices.DeleteFunc(slices.Clone(fleets), func(f *fleet) bool { return w.at == atOtherNode && len(f.clusters[0].nodes) == 1 })
		got, err := r.measureWork(ctx, w, able)
		if err != nil {
			return costs, fmt.Errorf("%s: %w", w.name, err)
		}
		costs = append(costs, got...)
	}
	return costs, nil
}

func (r *fleetRig) startFleets(ctx context.Context, replicated bool) (fleets []*fleet, _ error) {
	for _, shape := range []struct {
		name           string
		clusters, size int
	}{{"1", 1, 1}, {threeNodes, 1, 3}, {nineNodes, 1, 9}, {threeOfThree, 3, 3}} {
		f := &fleet{name: shape.name}
		for range shape.clusters {
			c := &fleetCluster{provider: "gossip", replicated: replicated}
			if err := r.startCluster(ctx, c, shape.size); err != nil {
				return nil, err
			}
			f.clusters = append(f.clusters, c)
		}
		fleets = append(fleets, f)
	}
	return fleets, nil
}

// measureWork warms the fleets up and runs the rounds of one kind of request.
func (r *fleetRig) measureWork(ctx context.Context, w fleetWork, fleets []*fleet) ([]fleetCost, error) {
	if err := r.send(ctx, w, max(r.Requests/3, r.Users), fleets...); err != nil {
		return nil, err
	}
	costs := make([]fleetCost, len(fleets))
	for i, f := range fleets {
		before, err := peerRequestsOf(ctx, f.clusters...)
		if err != nil {
			return nil, err
		}
		costs[i] = fleetCost{Work: w.name, Nodes: f.name, peerRequests: before}
	}
	all := r.Requests * r.Rounds
	for round := range r.Rounds {
		began := time.Now()
		used, err := usageDuring(fleets, func() error { return r.send(ctx, w, r.Requests, fleets...) })
		if err != nil {
			return nil, err
		}
		progress := fmt.Sprintf("%s, round %d: %.0f a second in each fleet", w.name, round+1, perSecond(r.Requests, time.Since(began)))
		for i, u := range used {
			costs[i].CPU = append(costs[i].CPU, float64(u.cpu.Microseconds())/float64(r.Requests))
			costs[i].ValkeyCPU += float64(u.valkeyCPU.Microseconds()) / float64(all)
			costs[i].ValkeyBytes += float64(u.valkeyRSS) / float64(all)
			progress += fmt.Sprintf(", %s: %.0f µs", fleets[i].name, costs[i].CPU[round])
		}
		fmt.Fprintln(r.log, progress)
	}
	for i, f := range fleets {
		after, err := peerRequestsOf(ctx, f.clusters...)
		if err != nil {
			return nil, err
		}
		costs[i].peerRequests = after.since(costs[i].peerRequests, all)
	}
	return costs, nil
}

// usageDuring returns what each fleet uses while do runs.
func usageDuring(fleets []*fleet, do func() error) (used []fleetUsage, err error) {
	used = make([]fleetUsage, len(fleets))
	for i, f := range fleets {
		if used[i], err = usageOf(f.clusters...); err != nil {
			return nil, err
		}
	}
	if err := do(); err != nil {
		return nil, err
	}
	for i, f := range fleets {
		after, err := usageOf(f.clusters...)
		if err != nil {
			return nil, err
		}
		used[i] = after.minus(used[i])
	}
	return used, nil
}
