package pauses

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Any member may schedule a route, so a cluster shares the pause of a route too. Its record is that of a Backend whose Pool is the
// route's host. The pause of any other host in a region has the same record.

// wholeRoute is the Name of such a Backend. No real one has a space in its name.
const wholeRoute = "all calls"

// Hosts overrides hosts on this node.
type Hosts interface {
	Pause(ctx context.Context, host string, paused bool) error
	PauseState(host string) (paused bool, inFlight int)
	Limit(ctx context.Context, host string, limits store.Override) error
	EndWaits(ctx context.Context, host string) error
}

func routeKey(host string) key { return key{host, wholeRoute} }

// routeHosts returns the sorted hosts of the routes that have a record.
func (rs *records) routeHosts() (hosts []string) {
	for k := range rs.backends {
		if k.Name == wholeRoute {
			hosts = append(hosts, k.Pool)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// Alone reports whether the node has neither a cluster nor other regions. s may be nil.
func (s *Service) Alone() bool { return s == nil || s.cfg.Peers == nil && s.cfg.Regions == nil }

// SelectRoute selects the route to a host. Without a cluster or regions, the host's own override is enough.
func (s *Service) SelectRoute(host string) Selection {
	if s.Alone() {
		return s.WithPausedRoute(Selection{}, host)
	}
	return Selection{keys: []key{routeKey(host)}}
}

// WithPausedRoute adds the route to a host if it is paused, so that resuming the host reaches every node as well.
func (s *Service) WithPausedRoute(sel Selection, host string) Selection {
	if k := routeKey(host); s.current().backends[k].Paused {
		sel.keys = append(sel.keys, k)
	}
	return sel
}

// members returns the members of all pools, and then the routes that rs has a record of.
func (s *Service) members(rs *records) []Backend {
	all := s.cfg.Pools.Members()
	for _, host := range rs.routeHosts() {
		all = append(all, s.routeTo(host))
	}
	return all
}

func (s *Service) routeTo(host string) Backend {
	_, inFlight := s.cfg.Hosts.PauseState(host)
	return Backend{Pool: host, Name: wholeRoute, InFlight: inFlight}
}
