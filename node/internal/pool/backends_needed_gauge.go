package pool

import (
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxHeldSeries limits the series of hosts that inherit hold_while_down, because clients choose those hosts.
const maxHeldSeries = 1000

// NeedGauge is the prometheus.Collector of aquifer_backends_needed. It samples the pools on a timer, and not with each call.
type NeedGauge struct {
	pools   *Registry
	policy  *targets.Policy
	backlog func(target string) int
	desc    *prometheus.Desc

	mu    sync.Mutex       // guards needs
	needs map[string]*need // by pool ID
}

// NewNeedGauge returns the gauge. backlog returns the number of a target's unfinished jobs.
func NewNeedGauge(pools *Registry, policy *targets.Policy, backlog func(target string) int) *NeedGauge {
	const help = "Backends to run for this node's work, at a pool or a target with hold_while_down. Sum it over the nodes, and round up. " +
		"It includes the calls that spill for lack of capacity. From zero, it asks for one backend until it has measured that one's speed. " +
		"In a cluster, set the route's max_concurrent to a number, because with auto the sum is too high under load."
	return &NeedGauge{
		pools: pools, policy: policy, backlog: backlog, needs: make(map[string]*need),
		desc: prometheus.NewDesc("aquifer_backends_needed", help, []string{"target"}, nil),
	}
}

// Run samples the pools until ctx ends. It starts its timer only when the first pool has a member.
func (g *NeedGauge) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-g.pools.inUse:
		ctxtime.Every(ctx, sweepInterval, func(context.Context) { g.sample() })
	}
	return nil
}

func (g *NeedGauge) sample() {
	g.mu.Lock()
	defer g.mu.Unlock()
	live := g.pools.ids()
	if len(g.needs) > maxPools { // forget the pools that have no members
		maps.DeleteFunc(g.needs, func(id string, _ *need) bool { return !slices.Contains(live, id) })
	}
	for _, id := range live {
		if g.needs[id] == nil {
			g.needs[id] = new(need)
		}
	}
	for id, n := range g.needs {
		n.add(g.pools.takeUsage(id), g.backlog(job.PoolTarget(id)))
	}
}

func (r *Registry) takeUsage(id string) usage {
	share := r.cfg.Share(id)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[id]
	if e == nil {
		return usage{}
	}
	return e.takeUsage(new(e.conditions(share, time.Now())))
}

// Describe implements prometheus.Collector.
func (g *NeedGauge) Describe(out chan<- *prometheus.Desc) { out <- g.desc }

// Collect implements prometheus.Collector.
func (g *NeedGauge) Collect(out chan<- prometheus.Metric) {
	for target, value := range g.values() {
		// Rounding down keeps the sum of n nodes' 1/n from exceeding 1.
		out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, math.Floor(value*1000)/1000, strings.ToValidUTF8(target, "\uFFFD"))
	}
}

// values returns the gauge by target. A target with recent work needs at least one backend, which the nodes share.
func (g *NeedGauge) values() map[string]float64 {
	values := make(map[string]float64)
	for _, target := range g.policy.ScalableTargets() {
		values[target] = 0
	}
	g.mu.Lock()
	for id, n := range g.needs {
		values[job.PoolTarget(id)] = n.peak()
	}
	g.mu.Unlock()
	least, most := 1/float64(g.policy.PoolShare("").Nodes), len(values)+maxHeldSeries
	for _, v := range g.pools.cfg.Queues() {
		if v.Backlog == 0 && time.Since(v.LastUsed) >= peakSamples*sweepInterval {
			continue
		}
		host := job.Lane{Target: v.Target}.Host()
		_, isPool := job.PoolOfHost(host)
		value, listed := values[v.Target]
		if listed || len(values) < most && (isPool || g.policy.HoldWhileDown(host) > 0) {
			values[v.Target] = max(value, least)
		}
	}
	return values
}
