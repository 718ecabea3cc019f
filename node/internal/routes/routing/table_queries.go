package routing

import (
	"github.com/aquifer-fleet/aquifer/node/job"
)

// HasSites reports whether a route serves web requests.
func (routes Table) HasSites() bool {
	return routes.has(func(r *Route) bool { return r.Listen != "" || r.PlainHTTP })
}

// IsolatesUsers reports whether a route isolates its users, on a node with or without user tokens.
func (routes Table) IsolatesUsers(userTokens bool) bool {
	return routes.has((*Route).Isolates) || userTokens && routes.has((*Route).IsolatesByDefault)
}

// HasUserLimits reports whether a route limits its users.
func (routes Table) HasUserLimits() bool {
	return routes.has(func(r *Route) bool { return len(r.Users) > 0 })
}

// HasUserLimitsAt is HasUserLimits for the routes to one target.
func (routes Table) HasUserLimitsAt(target string) bool {
	return routes.has(func(r *Route) bool { return len(r.Users) > 0 && r.Target() == target })
}

func (routes Table) has(match func(*Route) bool) bool {
	for _, route := range routes {
		if match(route) {
			return true
		}
	}
	return false
}

// Hosts returns the hosts of the routes that have no pool.
func (routes Table) Hosts() (hosts []string) {
	for _, route := range routes {
		if route.Pool == "" {
			hosts = append(hosts, job.Lane{Target: route.Target()}.Host())
		}
	}
	return hosts
}
