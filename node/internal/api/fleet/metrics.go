package fleet

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// surveyInterval is the least time between two surveys for the metrics.
const surveyInterval = 15 * time.Second

var problemsMetric = prometheus.NewDesc("aquifer_fleet_problems",
	"What aquifer fleet reports, as of the previous scrape: 1 for each route that is down, failing or overloaded, "+
		"and the number of other faults. That is NaN at the first scrape.", []string{"kind", "route", "region"}, nil)

// Metrics exports the fleet's health. A survey may take seconds, so a scrape starts one and gets the result of the one
// before. A node that is never scraped makes none.
type Metrics struct {
	service *Service
	scraped chan struct{}
	latest  atomic.Pointer[fleetwire.Health]
}

// NewMetrics returns the metrics of s.
func NewMetrics(s *Service) *Metrics { return &Metrics{service: s, scraped: make(chan struct{}, 1)} }

// Run makes the surveys until ctx ends.
func (m *Metrics) Run(ctx context.Context) error {
	for {
		select {
		case <-m.scraped:
		case <-ctx.Done():
			return nil
		}
		m.latest.Store(new(m.service.health(ctx, fanout.Fleet)))
		if !ctxtime.Sleep(ctx, surveyInterval) {
			return nil
		}
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) { out <- problemsMetric }

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	select {
	case m.scraped <- struct{}{}:
	default:
	}
	others := math.NaN()
	if health := m.latest.Load(); health != nil {
		others = float64(len(health.Faults) + len(health.Overloads()) - len(health.RouteProblems))
		for _, p := range health.RouteProblems {
			out <- prometheus.MustNewConstMetric(problemsMetric, prometheus.GaugeValue, 1, p.Kind, p.Route, p.Region)
		}
	}
	out <- prometheus.MustNewConstMetric(problemsMetric, prometheus.GaugeValue, others, "fault", "", "")
}
