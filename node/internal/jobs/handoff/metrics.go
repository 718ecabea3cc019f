package handoff

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics holds the metrics of both sides of a handoff. It is safe for concurrent use.
type Metrics struct {
	given, kept, taken, refused prometheus.Counter
	imported                    prometheus.Counter
	doubt                       prometheus.Gauge
	give, take                  prometheus.Observer
}

// NewMetrics creates the metrics and registers them with r, which may be nil.
func NewMetrics(r prometheus.Registerer) *Metrics {
	auto := promauto.With(r)
	jobs := auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_handoff_jobs_total",
		Help: "Jobs in handoffs, by result. given: transferred to a peer; kept: offered to a peer but kept on this node; taken: " +
			"received from a peer; refused: offered by a peer and rejected. A stopping node exits before the next scrape, so read " +
			"taken at its peers.",
	}, []string{"result"})
	seconds := auto.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "aquifer_handoff_batch_seconds",
		Help:    "Duration of a handoff batch. give: until the peer responded; take: until this node stored the batch.",
		Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10},
	}, []string{"end"})
	return &Metrics{
		given: jobs.WithLabelValues("given"), kept: jobs.WithLabelValues("kept"),
		taken: jobs.WithLabelValues("taken"), refused: jobs.WithLabelValues("refused"),
		give: seconds.WithLabelValues("give"), take: seconds.WithLabelValues("take"),
		imported: auto.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_handoff_finished_jobs_total",
			Help: "Finished jobs that this node has stored for nodes that left the cluster.",
		}),
		doubt: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_handoff_jobs_in_doubt",
			Help: "Jobs sent to a peer without confirmation. They do not run here until the peer responds or the wait for it times out.",
		}),
	}
}

// observeSince records the time elapsed since began.
func observeSince(o prometheus.Observer, began time.Time) { o.Observe(time.Since(began).Seconds()) }
