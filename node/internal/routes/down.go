package routes

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Down returns the routes of which no backend works, as far as this node knows.
func (s *Service) Down() []*routing.Route {
	return slices.DeleteFunc(slices.Collect(maps.Values(s.Routes())), func(r *routing.Route) bool { return !s.isDown(r) })
}

func (s *Service) isDown(route *routing.Route) bool {
	unreachable := s.traffic.of(route.Name).Unreachable(time.Now())
	if route.Pool == "" {
		view, _, _ := s.cfg.Queue.View(route.Target(), 0) // zero for an unused target
		return unreachable || !view.Held.Since.IsZero() && view.Held.Partial == 0 && s.callsSuffer(route)
	}
	if s.cfg.Cluster != nil && !unreachable {
		if owner, local := s.cfg.Cluster.RouteOwner(route.Name); owner != "" && !local {
			return false // only the owner's calls keep the health up to date
		}
	}
	local := slices.DeleteFunc(s.cfg.Pools.Backends(route.Pool, nil), func(b stats.Backend) bool {
		return b.Region != "" || b.Paused
	})
	return len(local) > 0 && !slices.ContainsFunc(local, func(b stats.Backend) bool { return b.Health.Works() })
}

// callsSuffer reports whether a route's calls wait or fail at this node. Held jobs alone may mean that one path is down.
func (s *Service) callsSuffer(route *routing.Route) bool {
	if s.traffic.of(route.Name).LatestFailed(time.Now()) {
		return true
	}
	waiting, _ := s.activeCalls()
	return len(waiting[route.Name]) > 0
}

// couldNotConnect reports whether err is that of a call for which no backend has accepted a connection.
func couldNotConnect(err error) bool {
	e, ok := errors.AsType[*TargetError](err)
	return ok && slices.Contains([]job.ErrorClass{job.ConnectRefused, job.ConnectTimeout, job.DNS, job.TLS}, e.Class)
}
