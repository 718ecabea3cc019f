package pool

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var (
	statusClasses   = [...]string{"error", "1xx", "2xx", "3xx", "4xx", "5xx"}
	responseBuckets = [...]float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 120}
)

// traffic counts a member's requests. The member holds the counts, so that its series end when it leaves.
type traffic struct {
	byClass  [len(statusClasses)]uint64
	byBucket [len(responseBuckets) + 1]uint64
	seconds  float64

	failedInRow  int // the latest requests that all got a 5xx or no response
	lastFailedAt time.Time
}

// Fewer failures in a row than minShownFailures, or older ones than failuresShownFor, say little about a backend.
const minShownFailures, failuresShownFor = 3, 5 * time.Minute

// recentFailures returns how many of the latest requests have all failed, for display. It does not affect the member's
// health, because a backend that responds with 500 may be the only one, or the requests may be at fault.
func (t *traffic) recentFailures(now time.Time) int {
	if t.failedInRow < minShownFailures || now.Sub(t.lastFailedAt) > failuresShownFor {
		return 0
	}
	return t.failedInRow
}

func (t *traffic) countFailure(out *dispatch.Outcome) {
	t.failedInRow++
	t.lastFailedAt = out.StartedAt.Add(out.Took)
}

// countRequest records a request, unless its client has hung up before the response. The caller holds Registry.mu.
func (l *lease) countRequest(out *dispatch.Outcome) {
	t, took := &l.member.traffic, out.Took
	if out.Status == 0 {
		if !out.Canceled() {
			t.byClass[0]++
			t.countFailure(out)
		}
		return
	}
	if out.Status >= http.StatusInternalServerError {
		t.countFailure(out)
	} else {
		t.failedInRow = 0
	}
	if !l.answeredAt.IsZero() {
		took = l.answeredAt.Sub(out.StartedAt)
	}
	bucket, _ := slices.BinarySearch(responseBuckets[:], took.Seconds())
	t.byClass[min(out.Status/100, len(statusClasses)-1)]++
	t.byBucket[bucket]++
	t.seconds += took.Seconds()
}

// backendMetrics is the prometheus.Collector of the backends that routes list.
type backendMetrics struct {
	pools                  *Registry
	up, requests, response *prometheus.Desc
}

// BackendMetrics returns the collector of each backend's health, requests and latency.
func (r *Registry) BackendMetrics() prometheus.Collector {
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"target", "backend"}, labels...), nil)
	}
	return &backendMetrics{
		pools:    r,
		up:       describe("aquifer_backend_up", "0 while a route's backend is down, hung, failing or refuses its API key, and else 1. Absent while it is paused."),
		requests: describe("aquifer_backend_requests_total", "Requests to a route's backend, by status class: 1xx to 5xx, error.", "status_class"),
		response: describe("aquifer_backend_response_seconds", "Time from sending a request to a route's backend until its response begins."),
	}
}

// Describe implements prometheus.Collector.
func (b *backendMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- b.up
	out <- b.requests
	out <- b.response
}

// Collect implements prometheus.Collector.
func (b *backendMetrics) Collect(out chan<- prometheus.Metric) {
	for _, s := range b.pools.backendSamples() {
		up := 1.0
		if s.down {
			up = 0
		}
		if !s.paused {
			out <- prometheus.MustNewConstMetric(b.up, prometheus.GaugeValue, up, s.target, s.name)
		}
		for i, class := range statusClasses {
			out <- prometheus.MustNewConstMetric(b.requests, prometheus.CounterValue, float64(s.byClass[i]), s.target, s.name, class)
		}
		var count uint64
		buckets := make(map[float64]uint64, len(responseBuckets))
		for i, bound := range responseBuckets {
			count += s.byBucket[i]
			buckets[bound] = count
		}
		out <- prometheus.MustNewConstHistogram(b.response, count+s.byBucket[len(responseBuckets)], s.seconds, buckets, s.target, s.name)
	}
}

type backendSample struct {
	traffic
	target, name string
	down, paused bool
}

func (r *Registry) backendSamples() (samples []backendSample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, e := range r.pools {
		for _, m := range filter(e.members, (*member).isLocalBackend) {
			down := m.health.down() || m.failing(time.Now())
			samples = append(samples, backendSample{m.traffic, job.PoolTarget(id), calls.BackendLabel(m.id), down, m.paused})
		}
	}
	return samples
}
