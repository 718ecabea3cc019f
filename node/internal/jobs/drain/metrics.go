package drain

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Values of the result label.
const (
	resultOK     = "ok"
	resultFailed = "failed"
)

type metrics struct {
	batches *prometheus.CounterVec
	flushed prometheus.Counter
	cleared prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	f := promauto.With(r)
	m := metrics{
		batches: f.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_drain_batches_total",
			Help: "Ledger batches sent to the drain sink, by result. A failed batch is retried.",
		}, []string{"result"}),
		flushed: f.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_drain_flushed_total",
			Help: "Finished jobs reported to the drain sink.",
		}),
		cleared: f.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_drain_cleared_total",
			Help: "Finished jobs deleted when drain mode released the node.",
		}),
	}
	m.batches.WithLabelValues(resultOK)
	m.batches.WithLabelValues(resultFailed)
	return m
}

// count records the outcome of a batch of n entries.
func (m metrics) count(n int, err error) {
	if err != nil {
		m.batches.WithLabelValues(resultFailed).Inc()
		return
	}
	m.batches.WithLabelValues(resultOK).Inc()
	m.flushed.Add(float64(n))
}
