package routes

import "github.com/prometheus/client_golang/prometheus"

// trafficCollector reads the totals of each route at scrape time. It exports no kind and no client.
type trafficCollector struct {
	service                                   *Service
	gaveUp, wait, backend, unsent, overloaded *prometheus.Desc
	resumed, lost                             *prometheus.Desc
}

func newTrafficCollector(s *Service) *trafficCollector {
	describe := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"route"}, nil)
	}
	return &trafficCollector{
		service: s,
		gaveUp: describe("aquifer_route_gave_up_total",
			"Requests to a route whose clients left after at least a second without a response."),
		wait: describe("aquifer_route_wait_seconds_total",
			"Time that a route's requests waited in the queue, without those that gave up or were rejected."),
		backend: describe("aquifer_route_backend_seconds_total",
			"Time that a route's requests took at its backends, without long polls and event streams."),
		unsent: describe("aquifer_route_unsent_seconds_total",
			"Estimate of the backend time that a route's requests would have taken, had they not given up or been rejected while waiting."),
		overloaded: describe("aquifer_route_overloaded",
			"1 while many of a route's requests wait over a second, give up or are rejected, and else 0."),
		resumed: describe("aquifer_route_resumed_answers_total",
			"Streamed answers that a page has resumed after its connection failed."),
		lost: describe("aquifer_route_lost_answers_total",
			"Streamed answers whose page has not returned within five minutes, or before they exceeded a limit."),
	}
}

// Describe implements prometheus.Collector.
func (c *trafficCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range [...]*prometheus.Desc{c.gaveUp, c.wait, c.backend, c.unsent, c.overloaded, c.resumed, c.lost} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *trafficCollector) Collect(out chan<- prometheus.Metric) {
	for name := range c.service.Routes() {
		totals, isOverloaded := c.service.traffic.of(name).Totals()
		overloaded := 0.0
		if isOverloaded && !c.service.isDraining() {
			overloaded = 1
		}
		out <- prometheus.MustNewConstMetric(c.gaveUp, prometheus.CounterValue, float64(totals.GaveUp), name)
		out <- prometheus.MustNewConstMetric(c.wait, prometheus.CounterValue, totals.WaitSeconds, name)
		out <- prometheus.MustNewConstMetric(c.backend, prometheus.CounterValue, totals.BackendSeconds, name)
		out <- prometheus.MustNewConstMetric(c.unsent, prometheus.CounterValue, totals.UnsentSeconds, name)
		out <- prometheus.MustNewConstMetric(c.overloaded, prometheus.GaugeValue, overloaded, name)
		resumed, lost := c.service.Answers().Counts(name)
		out <- prometheus.MustNewConstMetric(c.resumed, prometheus.CounterValue, float64(resumed), name)
		out <- prometheus.MustNewConstMetric(c.lost, prometheus.CounterValue, float64(lost), name)
	}
}
