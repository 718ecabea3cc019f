package fleet

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// LocalBackends counts each route's backends in this region.
func LocalBackends(all []routes.Stats) []Route {
	local := []Route{}
	for _, s := range all {
		route := Route{Name: s.Route.Name}
		for _, b := range s.Backends {
			if b.Region != "" {
				continue
			}
			route.Backends++
			if b.Health.Works() {
				route.Healthy++
			}
		}
		if route.Backends > 0 {
			local = append(local, route)
		}
	}
	return local
}

// PeerRegions returns the node's view of the other regions, with the requests that it has sent to each.
func PeerRegions(router *redirect.Router, metrics prometheus.Gatherer) []Peer {
	peers := []Peer{}
	if router == nil {
		return peers
	}
	families, _ := metrics.Gather() // despite an error, it returns the metrics that it could collect
	sent := sentByRegion(families)
	for _, r := range router.Status().Regions {
		peers = append(peers, Peer{Region: r.Name, State: r.State, Nodes: r.Nodes, LatencyMS: r.LatencyMS, Sent: sent[r.Name]})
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
