package proxy

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// metrics counts direct attempts and fallbacks. Each label has a fixed set of values.
type metrics struct {
	attempts, fallbacks *prometheus.CounterVec
}

// Values of the "outcome" label.
const (
	outcomeCompleted   = "completed"
	outcomeOverloaded  = "overloaded"
	outcomeUnreachable = "unreachable"
	outcomeUntried     = "untried"
)

func newMetrics(r prometheus.Registerer) metrics {
	auto := promauto.With(r)
	m := metrics{
		attempts: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_proxy_attempts_total",
			Help: "Attempts of POST /proxy that bypass the queue, by outcome; untried means that no request was sent.",
		}, []string{"outcome"}),
		fallbacks: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_proxy_fallbacks_total",
			Help: "Proxy requests that fell back to the queue, by reason.",
		}, []string{"reason"}),
	}
	for _, outcome := range [...]string{outcomeCompleted, outcomeOverloaded, outcomeUnreachable, outcomeUntried} {
		m.attempts.WithLabelValues(outcome)
	}
	for _, reason := range Reasons() {
		m.fallbacks.WithLabelValues(string(reason))
	}
	return m
}

func (m metrics) attempt(a worker.Answer) {
	outcome := outcomeOverloaded
	switch {
	case !a.Tried:
		outcome = outcomeUntried
	case a.Completed:
		outcome = outcomeCompleted
	case a.Class != "":
		outcome = outcomeUnreachable
	}
	m.attempts.WithLabelValues(outcome).Inc()
}

func (m metrics) fallback(r Reason) { m.fallbacks.WithLabelValues(string(r)).Inc() }
