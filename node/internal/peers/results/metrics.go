package results

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Values of the outcome label for claims and for records.
const (
	claimed   = "claimed"
	duplicate = "duplicate"
	contended = "contended"
	failed    = "failed"
	written   = "written"
	dropped   = "dropped"
)

type metrics struct {
	claims, records *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, waiting *backlog) *metrics {
	auto := promauto.With(r)
	m := &metrics{
		claims: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_remote_claims_total",
			Help: "Idempotency key claims in Valkey, by outcome. claimed: the key was free; duplicate: a job already owns it; " +
				"contended: another node was accepting it; failed: Valkey did not respond, so the node used its own store.",
		}, []string{"outcome"}),
		records: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_remote_records_total",
			Help: "Key and result records for Valkey, by outcome: written, or dropped (entirely or only the result) because the buffer was full.",
		}, []string{"outcome"}),
	}
	for _, outcome := range []string{claimed, duplicate, contended, failed} {
		m.claims.WithLabelValues(outcome)
	}
	m.records.WithLabelValues(written)
	m.records.WithLabelValues(dropped)
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_remote_records_waiting_bytes",
		Help: "Bytes of key and result records waiting to be written to Valkey.",
	}, func() float64 { return float64(waiting.size()) })
	return m
}
