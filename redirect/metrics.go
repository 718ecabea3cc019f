package redirect

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// Values of the label "result" besides those of tour.Result.
const (
	resultFollowed   = "followed"
	resultGateClosed = "gate_closed"
	resultNoRegion   = "no_region"
)

type metrics struct {
	redirects, hops *prometheus.CounterVec
	up, latency     *prometheus.GaugeVec
	discoveryErrors prometheus.Counter
	listed          map[string]bool // regions that have gauges; owned by the heartbeat
}

// newMetrics names the other region in two labels, because Fly.io's scraper overwrites "region" with the node's own.
func newMetrics(r prometheus.Registerer) metrics {
	auto := promauto.With(r)
	m := metrics{
		redirects: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_redirects_total",
			Help: "Requests that were to be served by another region, by result. unknown counts the 504s after a region went silent. " +
				"exhausted, gate_closed and no_region count the 429s.",
		}, []string{"result"}),
		hops: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_redirect_hops_total",
			Help: "Jobs offered to other regions, by region, phase and outcome.",
		}, []string{"region", "peer_region", "phase", "outcome"}),
		up: auto.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aquifer_region_up",
			Help: "1 if another region is live, 0 if it is down or asleep. On Fly.io, the scraper overwrites the label region, so query " +
				"peer_region.",
		}, []string{"region", "peer_region"}),
		latency: auto.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aquifer_region_latency_seconds",
			Help: "Moving average of the round trip to another region.",
		}, []string{"region", "peer_region"}),
		discoveryErrors: auto.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_region_discovery_errors_total",
			Help: "Failed calls of the region provider.",
		}),
		listed: make(map[string]bool),
	}
	for _, result := range []tour.Result{tour.Served, tour.Exhausted, tour.Unknown, resultFollowed, resultGateClosed, resultNoRegion} {
		m.redirects.WithLabelValues(string(result))
	}
	return m
}

func (m metrics) redirect(result tour.Result) { m.redirects.WithLabelValues(string(result)).Inc() }

// setRegions updates the gauges and removes those of regions that are no longer listed.
func (m metrics) setRegions(regions []RegionStatus) {
	for name := range m.listed {
		m.listed[name] = false
	}
	for _, r := range regions {
		m.listed[r.Name] = true
		up := 0.0
		if r.State == Live {
			up = 1
		}
		m.up.WithLabelValues(r.Name, r.Name).Set(up)
		m.latency.WithLabelValues(r.Name, r.Name).Set(r.LatencyMS / 1000)
	}
	for name, listed := range m.listed {
		if !listed {
			m.up.DeleteLabelValues(name, name)
			m.latency.DeleteLabelValues(name, name)
			delete(m.listed, name)
		}
	}
}
