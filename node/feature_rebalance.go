package node

import (
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/rebalance"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// addRebalancing registers the return of waiting work to its owners. The handoff runs it.
func (n *Node) addRebalancing(p *parts) *rebalance.Service {
	s := &rebalance.Service{Config: rebalance.Config{
		Cluster: p.cluster, Mover: p.mover, Jobs: p.jobs, Webhooks: p.webhooks, Override: p.policy.Override, Logger: n.deps.Logger,
		Guards:   n.cfg.describeGuards(),
		Room:     func(target string) int { return p.admission.Room(target) },
		HasRoute: func(name string) bool { return n.currentRoutes()[name] != nil },
		Enabled: func() bool {
			leaves := n.draining.Load() || p.failover != nil && p.failover.Drained()
			return !leaves && !n.cfg.placedByControlPlane()
		},
	}}
	p.register(feature{
		name: "rebalancing", routes: []mux.Route{{Pattern: "POST " + rebalance.Path, Access: mux.Peer, Handler: s}},
		configure: func(c *api.Config) { c.MovesJobs = func() bool { return p.mover.Moving() || n.draining.Load() } },
	})
	return s
}

// describeGuards returns the same text at all nodes that may send to the same hosts. Releases compare it, so its format must stay.
func (c *Config) describeGuards() string {
	sorted := func(hosts []string) []string { return slices.Sorted(slices.Values(hosts)) }
	return fmt.Sprint(c.Egress, sorted(c.EgressAllow), sorted(c.AllowedURLDomains), sorted(c.AllowedWebhookDomains))
}

// placedByControlPlane reports whether a control plane may have chosen this node for its tenants. It can assign them in Valkey.
func (c *Config) placedByControlPlane() bool {
	r := c.Registry
	return c.Drain.Enabled || r.URL != "" && (c.Cluster.Provider == providerValkey || r.ReservedFor+r.Role+r.Pools != "")
}
