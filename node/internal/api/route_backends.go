package api

import (
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/stats"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// backendView is the JSON form of stats.Backend.
type backendView struct {
	Name         string             `json:"name"`
	URL          string             `json:"url,omitzero"`
	Region       string             `json:"region,omitzero"`
	Health       stats.Health       `json:"health"`
	Paused       bool               `json:"paused,omitzero"`
	Models       []string           `json:"models"`
	SpillAfterMS int64              `json:"spill_after_ms,omitzero"`
	Quotas       []backendQuotaView `json:"quotas"`
	Load         *backendLoad       `json:"load,omitzero"`
	PromptCache  *promptCacheView   `json:"prompt_cache,omitzero"`

	RecentFailures int `json:"recent_failures,omitzero"`
}

type backendQuotaView struct {
	Key   string `json:"key"`
	Model string `json:"model"`
	apiwire.Quota
}

type backendLoad struct {
	InFlight      int     `json:"in_flight"`
	MaxConcurrent int     `json:"max_concurrent,omitzero"`
	Calls         int64   `json:"calls"`
	Share         float64 `json:"share"`

	TotalConcurrent int `json:"total_concurrent,omitzero"`
}

type promptCacheView struct {
	HitRate      float64 `json:"hit_rate"`
	PromptTokens int64   `json:"prompt_tokens"`
	CachedTokens int64   `json:"cached_tokens"`
	Estimated    bool    `json:"estimated"`
	SizeTokens   int     `json:"size_tokens,omitzero"`
	SizeUnused   string  `json:"size_unused,omitzero"`
}

// promptCacheViewOf returns the JSON form of a cache, or nil if it has neither a known hit rate nor a problem.
func promptCacheViewOf(c promptcache.View) *promptCacheView {
	if !c.HasHitRate() && c.Unused == "" {
		return nil
	}
	return &promptCacheView{
		HitRate: c.Cached / max(c.Prompt, 1), PromptTokens: int64(c.Prompt), CachedTokens: int64(c.Cached),
		Estimated: c.Estimated, SizeTokens: c.Size, SizeUnused: c.Unused,
	}
}

// backendViewsOf returns the JSON form of a route's backends. The view of one user omits the URLs, and what may be another
// user's: the load, the prompt cache and private models.
func backendViewsOf(backends []stats.Backend, allUsers bool) (views []backendView) {
	var total int64
	for _, b := range backends {
		total += b.Calls
	}
	for _, b := range backends {
		v := backendView{
			Name: b.Name, Region: b.Region, Health: b.Health, SpillAfterMS: b.SpillAfter.Milliseconds(),
			Models: []string{}, Quotas: []backendQuotaView{},
		}
		for _, q := range b.Quotas {
			v.Quotas = append(v.Quotas, backendQuotaView{q.Key, q.Model, apiwire.QuotaOf(q.QuotaView)})
		}
		if allUsers || !b.PrivateModels {
			v.Models = append(v.Models, b.Models...)
		}
		if allUsers {
			share := float64(b.Calls) / float64(max(total, 1))
			v.URL = job.RedactURL(b.URL)
			v.Load = &backendLoad{
				InFlight: b.InFlight, MaxConcurrent: b.MaxConcurrent, Calls: b.Calls, Share: share,
				TotalConcurrent: b.TotalConcurrent,
			}
			v.RecentFailures = b.RecentFailures
			v.PromptCache = promptCacheViewOf(b.PromptCache)
		}
		views = append(views, v)
	}
	return views
}
