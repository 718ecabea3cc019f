package pauses

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Any member may schedule a route, so a cluster shares the pause of a route too. Its record is that of a Backend whose Pool is the
// route's host. A node applies it to that host's override when it stores the record. The pause of any other host in a region
// has the same record.

// wholeRoute is the Name of such a Backend. No real one has a space in its name.
const wholeRoute = "all calls"

// Hosts overrides hosts on this node.
type Hosts interface {
	Pause(ctx context.Context, host string, paused bool) error
	PauseState(host string) (paused bool, inFlight int)
	Limit(ctx context.Context, host string, limits store.Override) error
	EndWaits(ctx context.Context, host string) error
}

func routeKey(host string) string { return Backend{Pool: host, Name: wholeRoute}.key() }

func routeHost(key string) (host string, ok bool) { return strings.CutSuffix(key, "/"+wholeRoute) }

// Alone reports whether the node has neither a cluster nor other regions. s may be nil.
func (s *Service) Alone() bool { return s == nil || s.cfg.Peers == nil && s.cfg.Regions == nil }

// SelectRoute selects the route to a host. Without a cluster or regions, the host's own override is enough.
func (s *Service) SelectRoute(host string) Selection {
	if s.Alone() {
		return s.WithPausedRoute(Selection{}, host)
	}
	return Selection{keys: []string{routeKey(host)}}
}

// WithPausedRoute adds the route to a host if it is paused, so that resuming the host reaches every node as well.
func (s *Service) WithPausedRoute(sel Selection, host string) Selection {
	if key := routeKey(host); s.current()[key].Paused {
		sel.keys = append(sel.keys, key)
	}
	return sel
}

// members returns the members of all pools, and then the routes that rs has a record of.
func (s *Service) members(rs records) []Backend {
	all := s.cfg.Pools.Members()
	for _, key := range slices.Sorted(maps.Keys(rs)) {
		if host, ok := routeHost(key); ok {
			all = append(all, s.routeTo(host))
		}
	}
	return all
}

func (s *Service) routeTo(host string) Backend {
	_, inFlight := s.cfg.Hosts.PauseState(host)
	return Backend{Pool: host, Name: wholeRoute, InFlight: inFlight}
}

// applyRoutes waits until the records of routes and hosts are in effect on this node.
func (s *Service) applyRoutes(ctx context.Context) error {
	for key, r := range s.current() {
		if s.awaitsApply(key, r) {
			return s.save(ctx, exchangeTimeout)
		}
	}
	return nil
}

// awaitsApply reports whether a record is about a host whose override has not followed it yet.
func (s *Service) awaitsApply(key string, r record) bool {
	_, isPause := routeHost(key)
	applied, _ := s.applied.Load(key)
	return applied != r && (isPause || strings.HasPrefix(key, limitPrefix))
}

func (s *Service) applyToHost(ctx context.Context, key string, r record, commands limits) error {
	if host, ok := routeHost(key); ok {
		return s.cfg.Hosts.Pause(ctx, host, r.Paused)
	}
	if l, ok := parseLimit(key, r); ok && l == s.followed(commands, l.host) {
		return s.cfg.Hosts.Limit(ctx, l.host, l.At(time.Now()))
	}
	return nil
}
