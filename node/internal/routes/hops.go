package routes

import (
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ForHop returns the route and the client for a call from another region. That region's node resumes the call and watches its
// client's timeout.
func ForHop(route *routing.Route, client Client, e hop.Envelope) (*routing.Route, Client) {
	limited := *route
	limited.MaxWait, limited.ResumeFor = min(route.MaxWait, e.MaxWait), 0
	return &limited, Client{
		WebSocket: client.WebSocket, AtPort: client.AtPort, Transfer: client.Transfer, SignatureExpiry: client.SignatureExpiry, hop: &e,
	}
}

// NotExecuted reports whether it is certain that no backend has executed the call. err is the error of Do.
func (r Result) NotExecuted(err error) bool {
	if e, ok := errors.AsType[*TargetError](err); ok {
		return !e.MaybeExecuted
	}
	return r.waiter == nil || r.waiter.gaveUp || !r.waiter.registered()
}

// returnsToSender reports whether a call from another region gives up without waiting for a retry, because its own region may have a
// better place for it.
func (w *waiter) returnsToSender(o *outlook, held bool) bool {
	e := w.client.hop
	if e == nil {
		return false
	}
	if held || o.failure != nil || w.leavesPause() {
		return true
	}
	if o.rejection == nil {
		return false
	}
	unavailable := w.call.Plain && o.rejection.status == http.StatusServiceUnavailable // its backend may stay up for other calls
	return e.Spilled || unavailable || w.service.Load(w.route).Down
}

// leavesPause reports whether a call from another region waits for an operator's resume although it could run elsewhere.
func (w *waiter) leavesPause() bool {
	if w.client.hop.OnlyRegion || issuers.Key(w.call.Object).NamesState() {
		return false
	}
	reason, _ := w.service.cfg.Queue.WaitReason(w.lane, w.id, w.arrived)
	return reason == waitreason.Paused
}

// Every node of the fleet probes this one, and a report takes time for each route. A node with many routes therefore reuses its
// report for longer. The response to a hop always has the current load of its route.
const reportAgePerRoute, maxReportAge = 2 * time.Millisecond, time.Second

// loadReport is the Load of each route at one moment.
type loadReport struct {
	loads   hop.Loads
	header  string
	expires time.Time
}

// Loads returns a recent Load of each route. The caller must not change it.
func (s *Service) Loads() hop.Loads { return s.recentLoads().loads }

// LoadHeader returns Loads as the value of redirect.LoadHeader.
func (s *Service) LoadHeader() string { return s.recentLoads().header }

// WebLoadHeader is LoadHeader for a node whose disk is full. It is empty if no route has web requests.
func (s *Service) WebLoadHeader() string {
	all, web := s.Loads(), hop.Loads{}
	for name, route := range s.Routes() {
		if route.Listen != "" || route.PlainHTTP {
			web[name] = all[name]
		}
	}
	if len(web) == 0 {
		return ""
	}
	return web.String()
}

func (s *Service) recentLoads() *loadReport {
	now := time.Now()
	if r := s.loadReport.Load(); r != nil && now.Before(r.expires) {
		return r
	}
	table := s.Routes()
	loads := make(hop.Loads, len(table))
	for name, route := range table {
		loads[name] = s.Load(route)
	}
	r := &loadReport{loads, loads.String(), now.Add(min(time.Duration(len(table))*reportAgePerRoute, maxReportAge))}
	s.loadReport.Store(r)
	return r
}

// Load returns what the node can do for the calls of other regions on a route. A node on standby reports the load of the route's
// owner, to which it forwards them.
func (s *Service) Load(route *routing.Route) (load hop.Load) {
	target := route.Target()
	queued := s.cfg.Queue.Load(job.Lane{Target: target})
	blocked, _ := s.cfg.Queue.BlockedByUsers(route.Target())
	backlog := max(queued.TargetBacklog-queued.BatchBacklog-blocked, 0) // a call does not wait for a batch to finish
	if route.Pool != "" {
		load = s.cfg.Pools.Load(route.Pool, backlog)
	} else {
		load = s.loadOfTarget(target, backlog)
	}
	load.HasKeys = route.HasKeys
	if owner := s.RemoteOwner(route); owner != "" {
		if reported, ok := s.cfg.Cluster.PeerLoads(owner)[route.Name]; ok {
			load = reported
		}
		load.Standby = true
	}
	return load
}

// Owner is Cluster.RouteOwner for a node that may have no cluster.
func (s *Service) Owner(route string) (id string, local bool) {
	if s.cfg.Cluster == nil {
		return "", false
	}
	return s.cfg.Cluster.RouteOwner(route)
}

// RemoteOwner returns the ID of the route's owner if that is another node, and otherwise "".
func (s *Service) RemoteOwner(route *routing.Route) string {
	if owner, local := s.Owner(route.Name); !local {
		return owner
	}
	return ""
}

// loadOfTarget is Load for a route with one URL. The node does not know whether such a target is up until a call tries it.
func (s *Service) loadOfTarget(target string, backlog int) hop.Load {
	if b := s.cfg.Queue.Forecast(target).Bottleneck; b.Limit != "" {
		return hop.Load{Slots: backlog, Queued: backlog, IntervalUS: b.Drain.Microseconds() / int64(max(backlog, 1))}
	}
	return hop.Load{Spare: hop.MaxSpare, Slots: backlog + hop.MaxSpare, Queued: -hop.MaxSpare}
}
