package api

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

type routeList struct {
	Routes       []routeView `json:"routes"`
	MissingNodes []string    `json:"missing_nodes,omitempty"`
	coverage
}

type routeView struct {
	Name     string        `json:"name"`
	URL      string        `json:"url"`
	PoolID   string        `json:"pool_id,omitzero"`
	Listen   string        `json:"listen,omitzero"`
	OwnerID  string        `json:"owner_id,omitzero"`
	Down     bool          `json:"down,omitzero"`
	Paused   bool          `json:"paused,omitzero"`
	InFlight int           `json:"in_flight,omitzero"`
	Keys     []keyView     `json:"keys"`
	Backends []backendView `json:"backends,omitempty"`

	PromptCache *promptCacheView `json:"prompt_cache,omitzero"`

	// These are present with a scope. The view of one user has no Host and no Limits.
	Region  string               `json:"region,omitzero"`
	Waiting int                  `json:"waiting,omitzero"`
	Host    string               `json:"host,omitzero"`
	Limits  []apiwire.LimitTotal `json:"limits,omitempty"`
}

// keyView is the JSON form of routes.KeyStats.
type keyView struct {
	Key             string              `json:"key"`
	Model           string              `json:"model"`
	Waiting         int                 `json:"waiting"`
	InFlight        int                 `json:"in_flight"`
	OpenSockets     int                 `json:"open_sockets"`
	Calls           int64               `json:"calls"`
	Failed          int64               `json:"failed"`
	Throttled       int64               `json:"throttled"`
	InputTokens     int64               `json:"input_tokens"`
	OutputTokens    int64               `json:"output_tokens"`
	CacheReadTokens int64               `json:"cache_read_tokens"`
	WithoutUsage    int64               `json:"without_usage"`
	WaitTotalMS     int64               `json:"wait_total_ms"`
	WaitP50MS       int64               `json:"wait_p50_ms"`
	WaitP90MS       int64               `json:"wait_p90_ms"`
	WaitP99MS       int64               `json:"wait_p99_ms"`
	DrainMS         int64               `json:"drain_ms"`
	Bottleneck      *apiwire.Bottleneck `json:"bottleneck,omitempty"`
	Quotas          []apiwire.Quota     `json:"quotas"`

	// WaitsAtMost is set if several nodes have had calls. Each percentile is then the highest of theirs, which the true
	// one cannot exceed.
	WaitsAtMost bool `json:"waits_at_most,omitzero"`
}

// listRoutes serves GET /routes.
func (h *handler) listRoutes(w http.ResponseWriter, r *http.Request) int {
	params, err := apiwire.ParseParams(r.URL.RawQuery, "user_id", "scope")
	if err != nil {
		return h.fail(w, r, err)
	}
	scope, err := fanout.ParseScope(params.Get("scope"), "")
	if err != nil {
		return h.fail(w, r, err)
	}
	user := params.Get("user_id")
	all, paused := h.Via.Stats(user), h.Pauses.Paused().Backends
	list := routeList{Routes: make([]routeView, len(all))}
	for i, s := range all {
		list.Routes[i] = routeView{Name: s.Route.Name, URL: job.RedactURL(s.Route.URL), PoolID: s.Route.Pool, Keys: make([]keyView, len(s.Keys))}
		list.Routes[i].Listen = s.Route.Listen
		list.Routes[i].Down = s.Down
		list.Routes[i].Paused, _ = h.Targets.PauseState(s.Route.Host())
		if _, local := h.Via.Owner(s.Route.Name); h.Cluster != nil && !local { // this node's own pause is not enough
			list.Routes[i].Paused = slices.ContainsFunc(paused, func(v pauses.View) bool { return v.Pool == s.Route.Host() })
		}
		list.Routes[i].OwnerID, list.Routes[i].InFlight = s.Owner, s.InFlight
		list.Routes[i].PromptCache = promptCacheViewOf(s.PromptCache)
		list.Routes[i].Backends = backendViewsOf(s.Backends, user == "")
		markPaused(list.Routes[i].Backends, s.Route.Pool, paused)
		for j := range s.Keys {
			list.Routes[i].Keys[j] = keyViewOf(&s.Keys[j])
		}
		if user == "" && isSummed(r, scope) {
			list.Routes[i].Host, list.Routes[i].Limits = s.Route.Host(), h.limitsOfRoute(s.Route)
		}
	}
	if _, fromPeer := cluster.HopOf(r); h.Cluster != nil && (!fromPeer || scope != "") {
		h.useOwnersHealth(r.Context(), list.Routes)
	}
	if scope != "" {
		params.Del("scope")
		list = h.routesIn(r.Context(), scope, params, list)
	}
	return writeJSON(w, http.StatusOK, list)
}

// useOwnersHealth replaces the health of backends with what their route's owner knows, because it makes the calls.
func (h *handler) useOwnersHealth(ctx context.Context, views []routeView) {
	ask := fanout.GetJSON[routeList](h.Cluster, "/routes")
	result, _ := fanout.Ask(ctx, h.Peers, fanout.Request[routeList]{
		Scope: fanout.Region, Timeout: time.Second,
		Member: func(ctx context.Context, id string) (routeList, error) {
			if !slices.ContainsFunc(views, func(v routeView) bool { return v.OwnerID == id }) {
				return routeList{}, nil
			}
			return ask(ctx, id)
		},
	})
	for i := range views {
		v := &views[i]
		for _, owned := range result.Members[v.OwnerID].Routes {
			if owned.Name != v.Name {
				continue
			}
			v.Down = v.Down || owned.Down
			v.Paused = v.Paused || owned.Paused
			for _, b := range owned.Backends {
				at := slices.IndexFunc(v.Backends, func(own backendView) bool { return own.Name == b.Name })
				if at >= 0 && b.Health != stats.Unknown {
					v.Backends[at].Health = b.Health
				}
				if at >= 0 && v.Backends[at].Load != nil { // the view of one user has no counts of others
					v.Backends[at].RecentFailures = b.RecentFailures
				}
			}
		}
	}
}

func keyViewOf(k *routes.KeyStats) keyView {
	v := keyView{
		Key: k.Key, Model: k.Model, Waiting: k.Waiting, InFlight: k.InFlight, Calls: k.Calls, Failed: k.Failed, Throttled: k.Throttled,
		OpenSockets: k.OpenSockets, InputTokens: k.InputTokens, OutputTokens: k.OutputTokens, WaitTotalMS: k.Waited.Milliseconds(),
		CacheReadTokens: k.CacheReadTokens, WithoutUsage: k.WithoutUsage,
		WaitP50MS: k.WaitP50.Milliseconds(), WaitP90MS: k.WaitP90.Milliseconds(), WaitP99MS: k.WaitP99.Milliseconds(),
		DrainMS: k.Bottleneck.Drain.Milliseconds(), Bottleneck: apiwire.BottleneckOf(k.Bottleneck), Quotas: make([]apiwire.Quota, len(k.Quotas)),
	}
	for i, q := range k.Quotas {
		v.Quotas[i] = apiwire.QuotaOf(q)
	}
	return v
}
