package webhook

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// metrics counts attempts by the resulting state of the delivery, and finished deliveries by outcome.
type metrics struct {
	attempts          map[job.WebhookState]prometheus.Counter
	delivered, failed prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	attempts := promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_webhook_attempts_total",
		Help: "Webhook delivery attempts, by resulting state. The state pending means that a retry follows.",
	}, []string{"state"})
	finished := promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_webhooks_total",
		Help: "Finished webhook deliveries, by outcome: delivered, or failed if the receiver rejected the delivery or no retry is left.",
	}, []string{"outcome"})
	m := metrics{
		attempts:  make(map[job.WebhookState]prometheus.Counter),
		delivered: finished.WithLabelValues("delivered"), failed: finished.WithLabelValues("failed"),
	}
	for _, s := range []job.WebhookState{job.WebhookPending, job.WebhookDelivered, job.WebhookRejected, job.WebhookFailed} {
		m.attempts[s] = attempts.WithLabelValues(string(s))
	}
	return m
}

func (m metrics) attempt(s job.WebhookState) {
	m.attempts[s].Inc()
	switch s {
	case job.WebhookDelivered:
		m.delivered.Inc()
	case job.WebhookRejected, job.WebhookFailed:
		m.failed.Inc()
	}
}
