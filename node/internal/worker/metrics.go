package worker

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// metrics counts attempts. Both labels have a fixed set of values.
type metrics struct {
	attempts  *prometheus.CounterVec
	failovers prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	return metrics{attempts: promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_attempts_total",
		Help: "Attempts at targets, by job outcome and by error class if there was no response.",
	}, []string{"outcome", "error"}), failovers: promauto.With(r).NewCounter(prometheus.CounterOpts{
		Name: "aquifer_pool_failovers_total",
		Help: "Calls of routes that moved to another member of a pool within one attempt.",
	})}
}

func (m metrics) attempt(d decision) {
	outcome := "retried"
	if d.end != nil {
		outcome = string(d.end.Status)
	}
	m.attempts.WithLabelValues(outcome, string(d.attempt.Error)).Inc()
}
