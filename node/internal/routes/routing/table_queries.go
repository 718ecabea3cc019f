package routing

import (
	"strings"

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

// Serving returns the route with the longest base URL that url lies under, or nil. Of equal ones, the first name wins.
func (routes Table) Serving(url string) (found *Route) {
	longest := 0
	for _, route := range routes {
		for _, base := range route.BaseURLs() {
			rest, ok := strings.CutPrefix(url, base)
			if !ok || rest != "" && rest[0] != '/' && rest[0] != '?' {
				continue
			}
			if found == nil || len(base) > longest || len(base) == longest && route.Name < found.Name {
				found, longest = route, len(base)
			}
		}
	}
	return found
}
