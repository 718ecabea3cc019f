package node

import (
	"context"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet/diagnosis"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

// addFleet registers the routes under /fleet. A node without regions serves them too, because it may have a cluster.
func (n *Node) addFleet(p *parts, in *intake.Intake) error {
	signer, err := cluster.NewSeal(n.cfg.memberID(), n.cfg.Cluster.PeerSecret...)
	if err != nil {
		return err
	}
	// Other nodes are usually at private addresses, which AQUIFER_EGRESS may forbid to jobs.
	peers, err := egress.New(egress.Config{Dial: n.deps.Dial, LookupIP: n.followIP})
	if err != nil {
		return err
	}
	startedAt := time.Now().UnixMilli()
	n.addCensus(p)
	service := &fleet.Service{
		NodeID: n.cfg.memberID(), Members: p.members, Draining: n.draining.Load, Seal: signer, Transport: outbound.Transport{Client: peers},
		Regions: p.regions, Reload: n.reloadAndReport, Compare: n.compareMembers,
		Listing: &p.listing, Census: &p.census,
		Checks: func(ctx context.Context) diagnosis.Checks { return n.checks(ctx, p) },
		Load: func() fleet.Load {
			load := fleet.Load{
				Time: time.Now().UnixMilli(), StartedAt: startedAt, Accepted: in.Accepted(), Backlog: p.jobs.Stats().Backlog,
				Routes: n.localBackends(), Peers: n.peerRegions(p),
			}
			if sockets := p.health().WebSocket; sockets != nil {
				load.WebSockets = sockets.ActiveUpstreams // Clients would count a bridged session at two nodes
			}
			return load
		},
	}
	if p.cluster != nil {
		service.Vanished = p.cluster.Vanished
	}
	if p.replicator != nil {
		service.Copies = p.replicator.CopiesOf
	}
	p.register(feature{name: "fleet", routes: service.Routes(), close: peers.Close})
	return nil
}

// members returns the members of the node's cluster, or nil without a cluster.
func (p *parts) members() []cluster.Member {
	if p.cluster == nil {
		return nil
	}
	return p.cluster.Members()
}

// localBackends counts each route's backends in this region.
func (n *Node) localBackends() []fleet.Route {
	routes := []fleet.Route{}
	for _, s := range n.via.Load().Stats("") {
		route := fleet.Route{Name: s.Route.Name}
		for _, b := range s.Backends {
			if b.Region != "" {
				continue
			}
			route.Backends++
			if b.Health == stats.Healthy || b.Health == stats.Unknown { // an idle region has not failed
				route.Healthy++
			}
		}
		if route.Backends > 0 {
			routes = append(routes, route)
		}
	}
	return routes
}

// peerRegions returns the node's view of the other regions, with the requests that it has sent to each.
func (n *Node) peerRegions(p *parts) []fleet.Peer {
	peers := []fleet.Peer{}
	if p.regions == nil {
		return peers
	}
	families, _ := n.deps.Registry.Gather() // despite an error, it returns the metrics that it could collect
	sent := sentByRegion(families)
	for _, r := range p.regions.Status().Regions {
		peers = append(peers, fleet.Peer{Region: r.Name, State: r.State, Nodes: r.Nodes, LatencyMS: r.LatencyMS, Sent: sent[r.Name]})
	}
	return peers
}

// sentByRegion sums the counters of the requests that other regions have accepted from this node.
func sentByRegion(families []*dto.MetricFamily) map[string]int64 {
	sent := make(map[string]int64)
	for _, family := range families {
		var taken string // the outcome of such a request
		switch family.GetName() {
		case "aquifer_redirect_hops_total":
			taken = "accepted"
		case "aquifer_route_hops_total":
			taken = "served"
		default:
			continue
		}
		for _, m := range family.GetMetric() {
			labels := make(map[string]string)
			for _, l := range m.GetLabel() {
				labels[l.GetName()] = l.GetValue()
			}
			if labels["outcome"] == taken {
				sent[labels["peer_region"]] += int64(m.GetCounter().GetValue())
			}
		}
	}
	return sent
}
