package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
)

type routeList struct {
	Routes []routeView `json:"routes"`
}

type routeView struct {
	Name     string        `json:"name"`
	URL      string        `json:"url"`
	PoolID   string        `json:"pool_id,omitzero"`
	Listen   string        `json:"listen,omitzero"`
	OwnerID  string        `json:"owner_id,omitzero"`
	InFlight int           `json:"in_flight,omitzero"`
	Keys     []keyView     `json:"keys"`
	Backends []backendView `json:"backends,omitempty"`

	PromptCache *promptCacheView `json:"prompt_cache,omitzero"`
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
}

// listRoutes serves GET /routes.
func (h *handler) listRoutes(w http.ResponseWriter, r *http.Request) int {
	params, err := paramsOf(r.URL.RawQuery, "user_id")
	if err != nil {
		return h.fail(w, r, err)
	}
	user := params.Get("user_id")
	all, paused := h.Via.Stats(user), h.Pauses.Paused().Backends
	list := routeList{make([]routeView, len(all))}
	for i, s := range all {
		list.Routes[i] = routeView{Name: s.Route.Name, URL: job.RedactURL(s.Route.URL), PoolID: s.Route.Pool, Keys: make([]keyView, len(s.Keys))}
		list.Routes[i].Listen = s.Route.Listen
		list.Routes[i].OwnerID, list.Routes[i].InFlight = s.Owner, s.InFlight
		list.Routes[i].PromptCache = promptCacheViewOf(s.PromptCache)
		list.Routes[i].Backends = backendViewsOf(s.Backends, user == "")
		markPaused(list.Routes[i].Backends, s.Route.Pool, paused)
		for j := range s.Keys {
			list.Routes[i].Keys[j] = keyViewOf(&s.Keys[j])
		}
	}
	return writeJSON(w, http.StatusOK, list)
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
