package egress

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Values of the "result" label.
const (
	dialOK      = "ok"
	dialFailed  = "failed"
	dialBlocked = "blocked"
)

type metrics struct {
	connections prometheus.Gauge
	dials       *prometheus.CounterVec
	evictions   prometheus.Counter
}

// newMetrics creates the metrics and registers them with r, unless r is nil.
func newMetrics(r prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_egress_connections",
			Help: "Open outgoing connections, idle ones included.",
		}),
		dials: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_egress_dials_total",
			Help: "Attempts to connect: ok, failed, or blocked by the egress guard.",
		}, []string{"result"}),
		evictions: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "aquifer_egress_silent_total",
			Help: "Times that the connections to a host were abandoned because one of them stopped responding.",
		}),
	}
	if r == nil {
		return m, nil
	}
	return m, errors.Join(r.Register(m.connections), r.Register(m.dials), r.Register(m.evictions))
}
