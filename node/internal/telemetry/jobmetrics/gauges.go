package jobmetrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// gauges computes the per-target gauges at scrape time.
type gauges struct {
	*Recorder
	views func() []queue.View

	queues, backlog, rate, fairness *prometheus.Desc
}

// Gauges returns the collector of the per-target gauges, whose label values match those of the Recorder's counters. views
// returns the targets of the job queue.
//
// It also collects aquifer_jobs_total, so that the first scrape with a target's backlog has those series at 0. An alert on their
// increase would otherwise miss the first jobs. Each scrape deletes the series of idle targets.
func (r *Recorder) Gauges(views func() []queue.View) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"target"}, nil)
	}
	return &gauges{
		Recorder: r, views: views,
		queues:   desc("aquifer_active_queues", "Tenant queues of a target that have unfinished jobs."),
		backlog:  desc("aquifer_backlog_jobs", "Unfinished jobs of a target, excluding delayed jobs."),
		rate:     desc("aquifer_flow_rate_rps", "Current rate limit of a target's jobs, per second. 0 for a paused target and for a pool without an available member."),
		fairness: desc("aquifer_fairness_jain", "Jain's fairness index of the jobs that a target completed per user in about the last minute. 1 means equal shares."),
	}
}

// Describe implements prometheus.Collector.
func (g *gauges) Describe(out chan<- *prometheus.Desc) {
	g.jobs.Describe(out)
	for _, d := range [...]*prometheus.Desc{g.queues, g.backlog, g.rate, g.fairness} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (g *gauges) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, label string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, label)
	}
	type load struct{ queues, backlog, rate float64 }
	loads, inQueue := make(map[string]load), make(map[string]bool)
	for _, v := range g.views() {
		inQueue[v.Target] = true
		label := g.targets.get(v.Target).label
		l := loads[label]
		l.queues += float64(v.Lanes)
		l.backlog += float64(v.Backlog)
		if !v.Paused {
			l.rate += v.Limits.RPS.Value
		}
		loads[label] = l
	}
	g.deleteIdle(inQueue)
	g.jobs.Collect(out) // the loop above has created the series
	for label, l := range loads {
		gauge(g.queues, l.queues, label)
		gauge(g.backlog, l.backlog, label)
		gauge(g.rate, l.rate, label)
	}
	now := time.Now().UnixMilli()
	for _, t := range g.targets.own() { // an index over the users of unrelated targets would mean nothing
		if index, ok := t.fairness.index(now); ok {
			gauge(g.fairness, index, t.label)
		}
	}
}
