package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/pool"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// poolParts holds the pools of backends.
type poolParts struct{ registry *pool.Registry }

type poolWiring struct {
	*env
	*poolParts
	transport *transportParts
	limits    *limitParts
	// Built later.
	jobs  *jobParts
	peers *peerParts
}

func (w *poolWiring) build(context.Context) error {
	w.registry = pool.NewRegistry(pool.Config{
		CheckHost: w.transport.egress.CheckHost, Share: w.limits.policy.PoolShare, HintTTL: w.cfg.Pacing.HintTTL(),
		Changed: func(target string) { w.jobs.queue.Refresh(target) }, Queues: func() []queue.View { return w.jobs.queue.Views() },
		PoolQueues: func() []queue.View { return w.jobs.queue.PoolViews() },
		Send:       dispatch.New(dispatch.Config{Client: w.transport.egress.WithoutRedirects(), MaxResponseBytes: pool.MaxCheckBytes}).Do,
		LookupIP:   w.deps.LookupIP, Logger: w.deps.Logger, Registerer: w.deps.Registry, HostLimits: w.limits.hosts,
	})
	w.limits.policy.SetPools(w.registry)
	w.register(feature{
		Name: "pools",
		Configure: func(c *api.Config) {
			c.Pools, c.Rules.Pools = w.registry, true
			if w.peers.cluster != nil {
				c.Broadcast = w.peers.cluster.Broadcast
			}
		},
		Health: func(h *api.Health) { h.Pools = new(w.registry.Health()) },
		Run:    w.registry.Run,
	})
	w.register(feature{Name: "backend lookups", Run: func(ctx context.Context) error { w.registry.Discover(ctx, w.deps.LookupIP); return nil }})
	if w.cfg.Cluster.Enabled {
		w.register(feature{Name: "pool sync", Run: func(ctx context.Context) error { w.registry.CopyFromPeer(ctx, w.peers.cluster.Fetch); return nil }})
	}
	return w.deps.Registry.Register(w.registry.BackendMetrics())
}

// connect registers the gauge for autoscalers, which reads the job queue.
func (w *poolWiring) connect(context.Context) error {
	needed := pool.NewNeedGauge(w.registry, w.limits.policy, w.jobs.demandOf)
	w.register(feature{Name: "backends needed", Run: needed.Run})
	return w.deps.Registry.Register(needed)
}
