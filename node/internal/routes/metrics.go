package routes

import (
	"context"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
)

type metrics struct {
	requests *prometheus.CounterVec // by route and outcome
	waiting  prometheus.Gauge
	sockets  *prometheus.GaugeVec // by route
}

func newMetrics(reg prometheus.Registerer) metrics {
	auto := promauto.With(reg)
	return metrics{
		requests: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_route_requests_total",
			Help: "Valid requests to named routes, by route and outcome: relayed, async, rejected, disconnected, failed.",
		}, []string{"route", "outcome"}),
		waiting: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_route_waiting_requests",
			Help: "Requests to named routes whose clients wait for the start of a response.",
		}),
		sockets: auto.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aquifer_route_open_sockets",
			Help: "WebSockets that this node has open to the targets of named routes, by route.",
		}, []string{"route"}),
	}
}

// declare creates the series of a route, so that the first request shows as an increase.
func (m metrics) declare(route string) {
	m.sockets.WithLabelValues(route)
	for _, outcome := range []string{"relayed", "async", "rejected", "disconnected", "failed"} {
		m.requests.WithLabelValues(route, outcome)
	}
}

func (m metrics) count(route *routing.Route, res Result, err error) {
	outcome := "failed"
	switch {
	case res.rejected(err):
		outcome = "rejected"
	case res.Response != nil:
		outcome = "relayed"
	case err == nil:
		outcome = "async"
	case errors.Is(err, context.Canceled):
		outcome = "disconnected"
	}
	m.requests.WithLabelValues(route.Name, outcome).Inc()
}
