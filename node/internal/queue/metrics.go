package queue

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// metrics holds the queue-wide metrics, labelled by queue kind (jobs or webhooks). collector provides the per-target metrics.
type metrics struct {
	wait        prometheus.Histogram
	failedReads prometheus.Counter
	panics      prometheus.Counter
	hints       *prometheus.CounterVec
	trips       *prometheus.CounterVec // registered only for the job queue; webhooks have no direct attempts
}

func newMetrics(q *Queue) *metrics {
	line := prometheus.Labels{"line": q.cfg.Line.String()}
	m := &metrics{
		wait: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "aquifer_queue_wait_seconds", ConstLabels: line,
			Help: "Time that a job or delivery waited in its tenant queue. If it was read back " +
				"from disk, the time counts from when the job was accepted.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 12),
		}),
		failedReads: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_queue_failed_reads_total", ConstLabels: line,
			Help: "Store reads of a tenant queue that failed and were retried.",
		}),
		panics: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_queue_panics_total", ConstLabels: line,
			Help: "Attempts that ended in an unhandled panic.",
		}),
	}
	m.hints = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_target_hints_total", ConstLabels: line,
		Help: "Rate-limit hints received from targets, by header.",
	}, []string{"header"})
	for _, header := range [...]string{"X-Aqueduct-Rps", "X-Aqueduct-Max-Concurrent", "Endpoint-Load-Metrics", "Retry-After"} {
		m.hints.WithLabelValues(header)
	}
	m.trips = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_breaker_trips_total",
		Help: "Times that a target's circuit breaker opened, by kind.",
	}, []string{"kind"})
	for _, kind := range pace.BreakerKinds() {
		m.trips.WithLabelValues(kind.String())
	}
	if q.cfg.Registerer == nil {
		return m
	}
	if q.cfg.Line == job.Calls {
		q.cfg.Registerer.MustRegister(m.trips, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "aquifer_prompt_cache_held_calls",
			Help: "Calls that wait for the backend that has their prompt cached, or for room in a backend's cache.",
		}, func() float64 { return float64(q.heldCalls()) }))
	}
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "aquifer_queue_" + name, Help: help, ConstLabels: line},
			func() float64 { return float64(value()) })
	}
	c := &q.counts
	q.cfg.Registerer.MustRegister(m.wait, m.failedReads, m.panics, m.hints, newCollector(q),
		gauge("backlog", "Unfinished jobs or deliveries, in memory or on disk.", c.backlog.Load),
		gauge("waiting", "Queued jobs or deliveries, excluding those scheduled for a retry.", c.waiting.Load),
		gauge("in_flight", "Requests in flight to all targets.", c.inFlight.Load),
		gauge("targets", "Targets with unfinished work.", c.targets.Load),
		gauge("lanes", "Tenant queues with unfinished work.", c.tenantQueues.Load),
		gauge("held_bytes", "Bytes of jobs kept in memory while they wait.", q.cachedBytes.Load),
	)
	return m
}

// countHints counts the rate-limit hints of a response by header. The headers are a fixed set, so the label is bounded.
func (m *metrics) countHints(s *pace.Signal) {
	for _, header := range [...]string{
		s.RPS.Header, s.MaxConcurrent.Header, s.Utilization.Header, s.AccountQueue.Header, s.SlowStart.Header,
		s.MaxBacklog.Header, s.RetryAfter.Header,
	} {
		if header != "" {
			m.hints.WithLabelValues(header).Inc()
		}
	}
}
