package api

import (
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	requests *prometheus.CounterVec   // by route and status
	seconds  *prometheus.HistogramVec // by route
	streams  prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) *metrics {
	auto := promauto.With(reg)
	return &metrics{
		requests: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_http_requests_total",
			Help: "Requests served, by route and status. A stream is counted when it ends.",
		}, []string{"route", "status"}),
		seconds: auto.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "aquifer_http_request_duration_seconds",
			Help:    "Time from the request's headers to the end of the response. For a stream, that is the time it stayed open.",
			Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 5},
		}, []string{"route"}),
		streams: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_http_streams",
			Help: "Streams that are open.",
		}),
	}
}

// statusCounter counts a route's responses with one status.
type statusCounter struct {
	prometheus.Counter
	status int
}

// count wraps an endpoint with request metrics. It aborts the connection if the client has disconnected: a client that only
// half-closed the connection may still be reading, and must not mistake an empty 200 for the real response.
func (m *metrics) count(route string, serve endpoint) http.HandlerFunc {
	seconds := m.seconds.WithLabelValues(route)
	var latest atomic.Pointer[statusCounter] // saves looking up the labels, because most responses of a route have one status
	return func(w http.ResponseWriter, r *http.Request) {
		start := time.Now()
		status := serve(w, r)
		seconds.Observe(time.Since(start).Seconds())
		c := latest.Load()
		if c == nil || c.status != status {
			c = &statusCounter{m.requests.WithLabelValues(route, strconv.Itoa(status)), status}
			latest.Store(c)
		}
		c.Inc()
		if status == statusClientClosed {
			panic(http.ErrAbortHandler) //nolint:forbidigo // makes net/http abort the connection
		}
	}
}
