package session

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// Metrics are the metrics of all sessions.
type Metrics struct {
	// These are reported by GET /health.
	Reconnects, Gaps, CutAnswers atomic.Int64

	fromClient, fromBackend       prometheus.Counter
	errors, dials, closes, losses *prometheus.CounterVec
	unrecorded                    prometheus.Gauge
	appendSeconds                 prometheus.Histogram
}

// NewMetrics registers the metrics with r, which may be nil.
func NewMetrics(r prometheus.Registerer) *Metrics {
	auto := promauto.With(r)
	recorded := auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_websocket_messages_total", Help: "WebSocket messages recorded, by sender: client or backend.",
	}, []string{"direction"})
	m := &Metrics{
		fromClient:  recorded.WithLabelValues(string(transcript.FromClient)),
		fromBackend: recorded.WithLabelValues(string(transcript.FromBackend)),
		errors: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_websocket_errors_total", Help: "Error messages for WebSocket clients, by reason.",
		}, []string{"reason"}),
		dials: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_websocket_backend_handshakes_total", Help: "Handshakes with WebSocket backends: connected or failed.",
		}, []string{"outcome"}),
		closes: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_websocket_closes_total", Help: "Client sockets that have ended, by cause.",
		}, []string{"cause"}),
		losses: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_websocket_losses_total", Help: "Times that a transcript has recorded that messages of its backend may be lost, by reason.",
		}, []string{"reason"}),
		unrecorded: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_websocket_unrecorded", Help: "Sockets that are relayed without recording, because the store has failed.",
		}),
		appendSeconds: auto.NewHistogram(prometheus.HistogramOpts{
			Name: "aquifer_websocket_append_duration_seconds", Help: "Time to record one batch of a session's messages.",
			Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .1, .25, 1, 5},
		}),
	}
	// The series that deserve an alert start at zero, so that their first increase shows.
	m.errors.WithLabelValues(string(protocol.ReasonMaybeExecuted))
	m.losses.WithLabelValues(string(protocol.ReasonRecordingInterrupted))
	m.dials.WithLabelValues("failed")
	m.closes.WithLabelValues(string(protocol.ReasonStoreUnavailable))
	return m
}

// CountDial counts a handshake at a backend.
func (m *Metrics) CountDial(connected bool) {
	if connected {
		m.dials.WithLabelValues("connected").Inc()
	} else {
		m.dials.WithLabelValues("failed").Inc()
	}
}
