package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// streamOptions are the flags of the part streams.
type streamOptions struct {
	Work  []string `help:"Rows of streams: ${enum}." enum:"long,prompts,short,kill" default:"long,prompts,short,kill"`
	Sizes []int    `help:"Sizes of the clusters that streams compares with a lone node." default:"3,6"`

	Profile    string        `help:"Directory for CPU profiles of the nodes in streams." type:"existingdir"`
	ProfileFor time.Duration `help:"Duration of a profile." default:"30s"`
}

// streamWork is a kind of streamed model call. Each has a route of the same name.
type streamWork struct {
	name, title       string
	events, bodyBytes int
	// goals has the least capacity for each size of cluster.
	goals map[int]float64
}

var streamWorks = []streamWork{
	{"long", "300 events", 300, 1000, map[int]float64{3: 2.5, 6: 4.5}},
	{"prompts", "300 events, prompts of 100 KB", 300, 100_000, map[int]float64{3: 2.3, 6: 3.3}},
	{"short", "3 events", 3, 1000, map[int]float64{3: 0.8}},
}

// streamCost is the cost of one kind of stream in one cluster. The slices have a figure for each round.
type streamCost struct {
	Work  string `json:"work"`
	Nodes int    `json:"nodes"`
	Build string `json:"build"`
	// Capacity is in lone nodes of the same build. Goal is 0 if the row has none.
	Capacity []float64 `json:"capacity"`
	Goal     float64   `json:"goal,omitzero"`
	// OwnerCPU and OtherCPU are those of the owner and of the busiest other node, for each call of the cluster.
	OwnerCPU []float64 `json:"owner_cpu_us"`
	OtherCPU []float64 `json:"other_cpu_us"`
	// Counted is the share of the output tokens that the usage report has.
	Counted float64 `json:"tokens_counted"`
}

// streamRow is one kind of stream in one cluster.
type streamRow struct {
	capacityRow
	work  streamWork
	calls int // that have been sent, including the warm-up
}

// measureStreams adds the rows that the flags select to the report.
func (r *fleetRig) measureStreams(ctx context.Context, report *fleetReport) error {
	if err := r.startModels(ctx); err != nil {
		return err
	}
	var errCosts, errKills error
	report.Streams, errCosts = r.measureStreamCosts(ctx)
	if slices.Contains(r.Work, "kill") && ctx.Err() == nil {
		report.Kills, errKills = r.measureKills(ctx)
	}
	return errors.Join(errCosts, errKills)
}

// startModels gives each kind of stream a route with two model servers, so that its owner chooses by cached prompt.
func (r *fleetRig) startModels(ctx context.Context) error {
	r.routes = map[string][]string{}
	for _, w := range streamWorks {
		for range 2 {
			model, err := r.servers.startSelf(ctx, "route-target", nil, "--streams=1", "--steps", "--events=50",
				fmt.Sprint("--body=", w.bodyBytes), fmt.Sprint("--tokens=", w.events))
			if err != nil {
				return err
			}
			r.routes[w.name] = append(r.routes[w.name], "http://"+model.Addr)
		}
	}
	return nil
}

// startStreamRows starts the clusters of each build. All kinds of stream share them.
func (r *fleetRig) startStreamRows(ctx context.Context) (rows []*streamRow, _ error) {
	type shape struct {
		build fleetBuild
		size  int
	}
	clusters := map[shape]*fleetCluster{}
	for _, w := range streamWorks {
		if !slices.Contains(r.Work, w.name) {
			continue
		}
		lone := map[fleetBuild]*capacityRow{}
		for _, size := range append([]int{1}, r.Sizes...) {
			for _, b := range r.builds() {
				c := clusters[shape{b, size}]
				if c == nil {
					c = &fleetCluster{build: b, provider: "gossip", saturated: true, alone: size == 1}
					if err := r.startCluster(ctx, c, size); err != nil {
						return nil, err
					}
					clusters[shape{b, size}] = c
				}
				row := &streamRow{cluster: c, work: w}
				if size == 1 {
					lone[b] = &row.capacityRow
				}
				row.lone, rows = lone[b], append(rows, row)
			}
		}
	}
	return rows, nil
}

// measureStreamCosts loads one cluster at a time, and derives its capacity from the CPU time of its busiest node.
func (r *fleetRig) measureStreamCosts(ctx context.Context) (costs []streamCost, miscounts error) {
	rows, err := r.startStreamRows(ctx)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	var idle []*capacityRow
	for _, row := range rows {
		idle = append(idle, &row.capacityRow)
	}
	if err := measureIdle(ctx, idle); err != nil {
		return nil, err
	}
	for _, row := range rows { // the route gets its owner, and the nodes learn the length of its streams
		if err := r.sendRound(ctx, row); err != nil {
			return nil, err
		}
	}
	if err := alternate(r, rows, func(row *streamRow) error { return r.measureStreamRound(ctx, row) }); err != nil {
		return nil, err
	}
	for _, row := range rows {
		owner, err := row.cluster.routeOwner(ctx, row.work.name)
		if err != nil {
			return costs, err
		}
		cost := row.cost(owner, r.callsOf(row.work))
		if cost.Counted, err = row.counted(ctx); err != nil {
			return costs, err
		}
		if costs = append(costs, cost); cost.Counted != 1 && cost.Build == nodeName {
			miscounts = errors.Join(miscounts, fmt.Errorf("%s: %.4f of the tokens were counted", row, cost.Counted))
		}
		if r.Profile != "" && cost.Nodes > 1 && cost.Build == nodeName {
			if err := r.profileStreams(ctx, row, owner); err != nil {
				return costs, fmt.Errorf("profile of %s: %w", row, err)
			}
		}
	}
	return costs, miscounts
}

func (row *streamRow) String() string {
	return fmt.Sprintf("%s, %d nodes", row.work.title, len(row.cluster.nodes))
}

func (r *fleetRig) measureStreamRound(ctx context.Context, row *streamRow) error {
	before, err := row.cluster.usage(ctx)
	if err != nil {
		return err
	}
	if err := r.sendRound(ctx, row); err != nil {
		return err
	}
	after, err := row.cluster.usage(ctx)
	if err == nil {
		row.rounds = append(row.rounds, after.minus(before).without(row.idle))
	}
	return err
}

// cost returns the row's figures, for rounds in which each node got n calls.
func (row *streamRow) cost(owner, n int) streamCost {
	size := len(row.cluster.nodes)
	c := streamCost{Work: row.work.title, Nodes: size, Build: row.cluster.build.name, Goal: row.work.goals[size]}
	micros := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(n*size) }
	for i, u := range row.rounds {
		others := slices.Clone(u.nodeCPU)
		others[owner] = 0
		c.OwnerCPU = append(c.OwnerCPU, micros(u.nodeCPU[owner]))
		c.OtherCPU = append(c.OtherCPU, micros(slices.Max(others)))
		lone, busiest := row.lone.rounds[i].cpu(), slices.Max(u.nodeCPU)
		c.Capacity = append(c.Capacity, float64(size)*quotient(lone.Seconds(), busiest.Seconds()))
	}
	return c
}

// counted returns the share of the row's output tokens that the cluster's usage report has.
func (row *streamRow) counted(ctx context.Context) (float64, error) {
	api, err := client.New("http://"+row.cluster.nodes[0].Addr, nil)
	if err != nil {
		return 0, err
	}
	ctxtime.Sleep(ctx, writesSettle)
	report, err := api.Usage(ctx, client.UsageQuery{Route: row.work.name})
	var tokens int64
	for _, u := range report.Usage {
		tokens += u.OutputTokens
	}
	return float64(tokens) / float64(row.calls*row.work.events), err
}

// routeOwner returns the index of the node that owns a route.
func (c *fleetCluster) routeOwner(ctx context.Context, route string) (int, error) {
	api, err := client.New("http://"+c.nodes[0].Addr, nil)
	if err != nil || c.alone {
		return 0, err
	}
	routes, err := api.Routes(ctx, "")
	for _, listed := range routes {
		i := slices.IndexFunc(c.nodes, func(n *fleetNode) bool { return n.id == listed.OwnerID })
		if listed.Name == route && i >= 0 {
			return i, nil
		}
	}
	return 0, errors.Join(fmt.Errorf("route %s has no owner", route), err)
}
