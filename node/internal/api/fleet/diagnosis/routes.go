package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/web/traffic"
)

// checkRoutes reports the routes that are down, failing or overloaded. Unlike other hosts, an operator has configured
// their backends. Each region is judged by itself, because it usually has backends of its own.
func (d *diagnosis) checkRoutes() {
	for _, region := range d.regionNames() {
		nodes := d.nodesOf(region)
		downAt := make(map[string][]Node)
		var reports []trafficwire.Route
		for _, n := range nodes {
			for _, route := range n.DownRoutes {
				downAt[route] = append(downAt[route], n)
			}
			reports = append(reports, n.Routes...)
		}
		for _, route := range slices.Sorted(maps.Keys(downAt)) {
			d.reportRoute(fleetwire.RouteDown, route, downAt[route],
				"no backend works. Start its backends, or see their health in `aquifer status` there.")
		}
		for _, sum := range traffic.Merge(reports) {
			if downAt[sum.Name] == nil {
				d.checkTraffic(&sum, nodes)
			}
		}
	}
}

// checkTraffic judges a route by the sum of a region's reports.
func (d *diagnosis) checkTraffic(sum *trafficwire.Route, nodes []Node) {
	where := func(holds func(*trafficwire.Route) bool) (at []Node, reports []trafficwire.Route) {
		for _, n := range nodes {
			i := slices.IndexFunc(n.Routes, func(r trafficwire.Route) bool { return r.Name == sum.Name })
			if i >= 0 && holds(&n.Routes[i]) {
				at, reports = append(at, n), append(reports, n.Routes[i])
			}
		}
		return at, reports
	}
	if traffic.IsFault(sum) {
		at, _ := where(func(r *trafficwire.Route) bool { return r.Recent.Failed+r.Recent.Refused > 0 })
		d.reportRoute(fleetwire.RouteFailing, sum.Name, at, traffic.DescribeFailure(sum))
		return
	}
	// A node may have a backend of its own. A 4xx at one node is more likely due to a user whom that node serves.
	at, reports := where(func(r *trafficwire.Route) bool { return traffic.IsFault(r) && r.Recent.Failed > r.Recent.Refused })
	if len(at) > 0 {
		d.reportRoute(fleetwire.RouteFailing, sum.Name, at, traffic.DescribeFailure(&traffic.Merge(reports)[0]))
		return
	}
	at, _ = where(func(r *trafficwire.Route) bool { return r.OverloadedSince != 0 })
	if len(at) > 0 && sum.Limit.Name != waitreason.Paused.String() { // a pause has its notice
		d.reportRoute(fleetwire.RouteOverloaded, sum.Name, at, traffic.DescribeOverload(sum, d.NamesClients))
	}
}

// reportRoute reports a route's state at some nodes of one region.
func (d *diagnosis) reportRoute(kind, route string, at []Node, causeAndRemedy string) {
	p := fleetwire.RouteProblem{Kind: kind, Route: route, Region: at[0].Region, Nodes: idsOf(at)}
	place := ids(at)
	if p.Region != "" {
		place += " in region " + p.Region
	}
	p.Text = fmt.Sprintf("Route %s is %s at %s: %s", route, kind, place, causeAndRemedy)
	d.routeProblems = append(d.routeProblems, p)
	if kind != fleetwire.RouteOverloaded {
		d.Faultf("%s", p.Text)
	}
}
