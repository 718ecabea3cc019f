package routes

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
)

// cacheCollector reads the prompt caches of the routes' backends at scrape time. Its series are labelled by target, because several
// routes may share one. The configured routes and the size limit of a pool bound their number.
type cacheCollector struct {
	service        *Service
	prompt, cached *prometheus.Desc
}

func newCacheCollector(s *Service) *cacheCollector {
	labels := []string{"target", "backend"}
	return &cacheCollector{
		service: s,
		prompt: prometheus.NewDesc("aquifer_backend_prompt_tokens_total",
			"Prompt tokens that a backend has served. A route with one url is counted only with max_concurrent: auto, and has no backend label.", labels, nil),
		cached: prometheus.NewDesc("aquifer_backend_cached_tokens_total",
			"Prompt tokens that a backend had cached. The node estimates them unless responses report them. "+
				"If a backend's name contains an address, its label is the start of the name's SHA-256.", labels, nil),
	}
}

// Describe implements prometheus.Collector.
func (c *cacheCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.prompt
	out <- c.cached
}

// Collect implements prometheus.Collector.
func (c *cacheCollector) Collect(out chan<- prometheus.Metric) {
	cfg, seen := &c.service.cfg, make(map[string]bool)
	for _, route := range c.service.Routes() {
		target := route.Target()
		if seen[target] {
			continue
		}
		seen[target] = true
		if route.Pool == "" {
			view, _ := cfg.Queue.PromptCache(target)
			c.collect(out, view, target, "")
			continue
		}
		for _, b := range cfg.Pools.Backends(route.Pool, nil) {
			c.collect(out, b.PromptCache, target, calls.BackendLabel(b.Name))
		}
	}
}

func (c *cacheCollector) collect(out chan<- prometheus.Metric, v promptcache.View, target, backend string) {
	out <- prometheus.MustNewConstMetric(c.prompt, prometheus.CounterValue, v.Prompt, target, backend)
	out <- prometheus.MustNewConstMetric(c.cached, prometheus.CounterValue, v.Cached, target, backend)
}
