// Package users serves GET /users: each user's unfinished calls, tokens and limits on each route, for the whole cluster.
// It also serves DELETE /users/{id}.
package users

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

const (
	peerPath    = "/internal/cluster/users"
	regionPath  = "/internal/regions/users"
	peerTimeout = time.Second
)

// Report is the response of GET /users.
type Report struct {
	Users        []User   `json:"users"`
	MissingNodes []string `json:"missing_nodes"`
}

// User describes one user on one route.
type User struct {
	UserID             string           `json:"user_id"`
	Route              string           `json:"route"`
	Waiting            int              `json:"waiting"`
	Running            int              `json:"running"`
	LongestWaitSeconds float64          `json:"longest_wait_seconds"`
	WaitReason         string           `json:"wait_reason,omitempty"`
	TokensToday        int64            `json:"tokens_today"`
	Limits             userlimit.Limits `json:"limits"`
}

// Service collects reports. It is safe for concurrent use.
type Service struct {
	Table    func() routing.Table
	Activity func(ctx context.Context, target string) []userlimit.Activity
	Ledger   *usage.Ledger
	Peers    *fanout.Peers // nil without a cluster or regions
}

// Routes returns GET /users and the route through which it asks other members.
func (s *Service) Routes() []mux.Route {
	routes := []mux.Route{{
		Pattern: "GET /users", Access: mux.API, User: mux.UserParam, AdminIf: mux.ListsAllUsers, Handler: http.HandlerFunc(s.serveReport),
	}}
	if s.Peers != nil {
		routes = append(routes, mux.Route{Pattern: "POST " + peerPath, Access: mux.Peer, Handler: http.HandlerFunc(s.servePeer)},
			mux.Route{Pattern: "POST " + regionPath, Access: mux.Peer, Handler: http.HandlerFunc(s.serveRegion)})
	}
	return routes
}

func (s *Service) servePeer(w http.ResponseWriter, r *http.Request) {
	local := s.local(r.Context())
	exchange.Serve(w, r, func([]userlimit.Activity) ([]userlimit.Activity, error) { return local, nil })
}

// calls holds the unfinished calls of a scope, and names the nodes and regions that have not responded.
type calls struct {
	All     []userlimit.Activity
	Missing []string
}

func (s *Service) serveRegion(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(calls) (calls, error) { return s.collect(r.Context(), fanout.Region), nil })
}

func (s *Service) serveReport(w http.ResponseWriter, r *http.Request) {
	params := r.URL.Query()
	for name := range params {
		if name != "user_id" && name != "route" && name != "scope" {
			httpjson.Error(w, http.StatusBadRequest, fmt.Sprintf("a parameter must be user_id, route or scope, got %q", name))
			return
		}
	}
	scope, err := fanout.ParseScope(params.Get("scope"), fanout.Region)
	if invalid, ok := errors.AsType[*fault.Error](err); ok {
		httpjson.Error(w, http.StatusBadRequest, invalid.Detail)
		return
	}
	report, err := s.report(r.Context(), userlimit.Key{Route: params.Get("route"), User: params.Get("user_id")}, scope)
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	httpjson.Write(w, http.StatusOK, report)
}

// ReportOn returns the report on one user in the fleet.
func (s *Service) ReportOn(ctx context.Context, user string) (Report, error) {
	return s.report(ctx, userlimit.Key{User: user}, fanout.Fleet)
}

func (s *Service) report(ctx context.Context, filter userlimit.Key, scope fanout.Scope) (Report, error) {
	now, table := time.Now(), s.Table()
	totals, err := s.Ledger.Totals(ctx, usage.DayOf(now), usage.Key{Route: filter.Route, User: filter.User})
	if err != nil {
		return Report{}, fmt.Errorf("usage cannot be read now: %w", err)
	}
	found := s.collect(ctx, scope)
	all := append(found.All, configured(table, filter.User)...)
	for _, t := range totals {
		all = append(all, userlimit.Activity{Route: t.Route, User: t.User})
	}
	report := Report{Users: []User{}, MissingNodes: found.Missing}
	for _, a := range merge(all, filter) {
		u := User{
			UserID: a.User, Route: a.Route, Waiting: a.Waiting, Running: a.Running, WaitReason: a.Reason.String(),
			LongestWaitSeconds: float64(a.LongestWait.Milliseconds()) / 1000, TokensToday: s.Ledger.TokensToday(a.Route, a.User, now),
		}
		if route := table[a.Route]; route != nil {
			u.Limits = userlimit.Limits(route.LimitsOf(a.User))
		}
		report.Users = append(report.Users, u)
	}
	return report, nil
}

// configured returns an entry for each user that a route names. The entry for every user stands for requested, unless that is "".
func configured(table routing.Table, requested string) (all []userlimit.Activity) {
	for name, route := range table {
		for user := range route.Users {
			if user == routing.EveryUser {
				user = requested
			}
			if user != "" {
				all = append(all, userlimit.Activity{Route: name, User: user})
			}
		}
	}
	return all
}

// merge returns one entry for each key that matches the fields that filter sets, sorted by user and route.
func merge(all []userlimit.Activity, filter userlimit.Key) []*userlimit.Activity {
	sums := make(map[userlimit.Key]*userlimit.Activity)
	for _, a := range all {
		if a.User != cmp.Or(filter.User, a.User) || a.Route != cmp.Or(filter.Route, a.Route) {
			continue
		}
		if sums[a.Key] == nil {
			sums[a.Key] = &userlimit.Activity{Key: a.Key}
		}
		sums[a.Key].Add(a)
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b *userlimit.Activity) int {
		return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Route, b.Route))
	})
}

// local returns the unfinished calls of this node.
func (s *Service) local(ctx context.Context) (all []userlimit.Activity) {
	seen := make(map[string]bool)
	for _, route := range s.Table() {
		if target := route.Target(); !seen[target] {
			seen[target] = true
			all = append(all, s.Activity(ctx, target)...)
		}
	}
	return all
}

func (s *Service) collect(ctx context.Context, scope fanout.Scope) calls {
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[calls]{
		Scope: scope, Timeout: peerTimeout,
		Member: func(ctx context.Context, id string) (c calls, err error) {
			c.All, err = exchange.Send[[]userlimit.Activity](ctx, s.Peers.Members, id, peerPath, nil)
			return c, err
		},
		Region: func(ctx context.Context, name string) (calls, error) {
			return exchange.Send(ctx, s.Peers.Regions, name, regionPath, calls{})
		},
	})
	sum := calls{s.local(ctx), fanout.Names(result.Missing)}
	for _, c := range result.All() {
		sum.All = append(sum.All, c.All...)
		sum.Missing = append(sum.Missing, c.Missing...)
	}
	return sum
}
