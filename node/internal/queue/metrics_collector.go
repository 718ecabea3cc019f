package queue

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxSeries limits how many targets, and how many tenants, get their own metric series. Those with the largest backlogs are
// chosen.
const maxSeries = 1000

// collector computes per-target and per-tenant metrics at scrape time. It stores nothing between scrapes.
type collector struct {
	q *Queue

	rps, configuredRPS, slots, configuredSlots, backlog, inFlight *prometheus.Desc
	downSince, heldUntil                                          *prometheus.Desc

	tenantBacklog *prometheus.Desc // nil if tenant metrics are disabled
}

func newCollector(q *Queue) *collector {
	line := prometheus.Labels{"line": q.cfg.Line.String()}
	of := func(name, label, help string) *prometheus.Desc {
		return prometheus.NewDesc("aquifer_"+name, help, []string{label}, line)
	}
	c := &collector{
		q:               q,
		rps:             of("target_rps", "target", "Current rate limit of a target, per second. Per-target metrics cover the 1,000 largest backlogs."),
		configuredRPS:   of("target_rps_configured", "target", "Configured rate limit of a target, per second."),
		slots:           of("target_max_concurrent", "target", "Current concurrency limit of a target."),
		configuredSlots: of("target_max_concurrent_configured", "target", "Configured concurrency limit of a target."),
		backlog:         of("target_backlog", "target", "Unfinished jobs or deliveries of a target."),
		inFlight:        of("target_in_flight", "target", "Requests in flight to a target."),
		downSince:       of("target_down_since_timestamp_seconds", "target", "Unix time at which a target went down, if its jobs are waiting for it to return. Otherwise 0."),
		heldUntil:       of("target_held_until_timestamp_seconds", "target", "Unix time at which the node stops waiting for a target that is down, and its jobs begin to fail. Otherwise 0."),
	}
	if q.cfg.TenantMetrics {
		c.tenantBacklog = of("tenant_backlog", "tenant", "Unfinished jobs or deliveries of a tenant, for the 1,000 largest backlogs.")
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range [...]*prometheus.Desc{c.rps, c.configuredRPS, c.slots, c.configuredSlots, c.backlog, c.inFlight, c.downSince, c.heldUntil} {
		out <- d
	}
	if c.tenantBacklog != nil {
		out <- c.tenantBacklog
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	views := c.q.Views()
	slices.SortStableFunc(views, func(a, b View) int { return cmp.Compare(b.Backlog, a.Backlog) })
	for _, v := range views[:min(len(views), maxSeries)] {
		gauge := func(d *prometheus.Desc, value float64) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, v.Target)
		}
		gauge(c.rps, v.Limits.RPS.Value)
		gauge(c.configuredRPS, v.Limits.RPS.Configured)
		gauge(c.slots, v.Limits.MaxConcurrent.Value)
		gauge(c.configuredSlots, v.Limits.MaxConcurrent.Configured)
		gauge(c.backlog, float64(v.Backlog))
		gauge(c.inFlight, float64(v.InFlight))
		gauge(c.downSince, float64(max(v.Held.Since.Unix(), 0)))
		gauge(c.heldUntil, float64(max(v.Held.Until.Unix(), 0)))
	}
	if c.tenantBacklog != nil {
		c.collectTenants(out)
	}
}

func (c *collector) collectTenants(out chan<- prometheus.Metric) {
	all := c.q.tenants.backlogs()
	names := slices.Collect(maps.Keys(all))
	slices.SortFunc(names, func(a, b job.Tenant) int {
		return cmp.Or(cmp.Compare(all[b], all[a]), slices.Compare(a[:], b[:]))
	})
	for _, name := range names[:min(len(names), maxSeries)] {
		out <- prometheus.MustNewConstMetric(c.tenantBacklog, prometheus.GaugeValue, float64(all[name]), hex.EncodeToString(name[:]))
	}
}
