package pool

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// A route's entry with regions becomes one member for each other region. Such a member has no probe, quota or limit of its own. Its
// state comes from the table of package redirect, and from the loads that the region's nodes report (region_load.go).
// region_choice.go decides which calls may go there, and region_hop.go sends them.

// fleet is what a Registry knows about the other regions.
type fleet struct {
	self    string
	client  *hop.Client            // nil without regions
	changed chan struct{}          // capacity 1; wakes FollowRegions
	names   []string               // sorted; dnsNames.mu guards it
	loads   map[string]parsedLoads // by the node's URL; dnsNames.mu guards it
}

// parsedLoads is what a node has reported in its latest probe.
type parsedLoads struct {
	header string
	routes hop.Loads
}

// parseLoads parses the headers that have changed. Each lists all routes, so parsing it for each route would take quadratic time.
func (f *fleet) parseLoads(table map[string][]redirect.Node) {
	loads := make(map[string]parsedLoads, len(f.loads))
	for _, nodes := range table {
		for _, n := range nodes {
			parsed := f.loads[n.URL]
			if parsed.header != n.Load {
				parsed = parsedLoads{n.Load, hop.ParseLoads(n.Load)}
			}
			loads[n.URL] = parsed
		}
	}
	f.loads = loads
}

// region is the state of a member that stands for another region.
type region struct {
	nodes []*regionNode // the live ones
	// hasKeys is routing.Route.HasKeys of this node's route.
	hasKeys bool
}

// regionNode is a node of another region.
type regionNode struct {
	redirect.Node
	load     hop.Load
	inFlight int // this node's hops
	reported int // inFlight when load was reported
}

// report records the node's load on a route. A node that reports none lacks the route.
func (n *regionNode) report(loads hop.Loads, route string) {
	load, ok := loads[route]
	load.Down = load.Down || !ok
	n.load, n.reported = load, n.inFlight
}

// serves reports whether a node can serve the route's calls.
func (g *region) serves(n *regionNode) bool { return !n.load.Down && (g.hasKeys || !n.load.HasKeys) }

// SetRegions connects the Registry to the other regions. It must be called before SetRoutes. self is the node's own region.
func (r *Registry) SetRegions(self string, client *hop.Client) {
	r.fleet.self, r.fleet.client = self, client
}

// RegionsChanged wakes FollowRegions. It does not block.
func (r *Registry) RegionsChanged() { chans.Notify(r.fleet.changed) }

// expand returns the members of a route's pool. The caller holds r.dns.mu.
func (r *Registry) expand(route *routing.Route) (members []routing.Backend) {
	var listed []string
	for _, b := range r.dns.expand(route.Backends) {
		if b.Regions == nil {
			members = append(members, b)
		}
		names := b.Regions
		if slices.Contains(names, routing.AllRegions) {
			names = r.fleet.names
		}
		for _, name := range names {
			if name == r.fleet.self || slices.Contains(listed, name) { // the first entry for a region applies
				continue
			}
			if len(r.fleet.names) > 0 && !slices.Contains(r.fleet.names, name) { // it may be misspelled, or not yet deployed
				r.cfg.Logger.Warn("route lists an unknown region", "route", route.Name, "region", name, "known", r.fleet.names)
			}
			listed = append(listed, name)
			r.fleet.client.Declare(route.Name, name)
			b.Name, b.Region, b.URL = routing.RegionPrefix+name, name, hop.MemberURL(route.Name)
			members = append(members, b)
		}
	}
	return members
}

// configureRegion applies a route's entry to a member that stands for a region. It is down until a node reports the route.
func (m *member) configureRegion(route *routing.Route) {
	if m.region == nil {
		m.region = new(region)
	}
	m.region.hasKeys = route.HasKeys
	m.updateRegionHealth()
}

func (m *member) updateRegionHealth() {
	m.health = health{}
	if !slices.ContainsFunc(m.region.nodes, m.region.serves) {
		m.health.cooldown = maxCooldown
	}
}

// FollowRegions keeps the members that stand for regions up to date until ctx ends.
func (r *Registry) FollowRegions(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.fleet.changed:
		case now := <-ticker.C:
			if r.regionsInDemand(now) { // the router's heartbeat covers only one node of each region
				probes.Go(func() { r.fleet.client.Refresh(ctx) })
			}
		}
		r.dns.mu.Lock()
		r.syncRegions()
		r.dns.mu.Unlock()
	}
}

// regionsInDemand reports whether a call has lately had use for another region.
func (r *Registry) regionsInDemand(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.pools {
		if now.Sub(e.regionsWantedAt) < 2*maxRecheck && e.hasRegions() {
			return true
		}
	}
	return false
}

// syncRegions copies the router's table to the pools. The caller holds r.dns.mu.
func (r *Registry) syncRegions() {
	table := r.fleet.client.Nodes()
	names := slices.Sorted(maps.Keys(table))
	discovered := !slices.Equal(names, r.fleet.names)
	r.fleet.names = names
	r.fleet.parseLoads(table)
	for _, route := range r.dns.routes {
		if !route.HasRegions() {
			continue
		}
		if discovered {
			r.setBackends(route.Pool, route)
		}
		r.update(route.Pool, func(p *pool, _ time.Time) {
			for _, m := range p.members {
				if m.region != nil {
					before := m.health
					m.region.setNodes(table[m.backend.Region], r.fleet.loads, route.Name)
					m.updateRegionHealth()
					r.followHealth(route.Pool, m, before)
				}
			}
		})
	}
}

// setNodes replaces the region's nodes. A node that stays keeps its load until its next probe, because a hop may have brought a newer one.
func (g *region) setNodes(live []redirect.Node, loads map[string]parsedLoads, route string) {
	before := g.nodes
	g.nodes = make([]*regionNode, len(live))
	for i, node := range live {
		var n *regionNode
		if at := slices.IndexFunc(before, func(old *regionNode) bool { return old.URL == node.URL }); at >= 0 {
			n = before[at]
		} else {
			n = new(regionNode)
		}
		if !node.Probed.Equal(n.Probed) {
			n.report(loads[node.URL].routes, route)
		}
		n.Node, g.nodes[i] = node, n
	}
}
