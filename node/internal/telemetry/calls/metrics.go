package calls

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

const (
	// maxLabelSets bounds the combinations of route, model and backend. Each has 35 series.
	maxLabelSets = 256
	// idleTime is when a combination may make room for another, as that of a replaced backend must.
	idleTime = time.Hour
	// other is the model and the backend of the calls without a combination of their own.
	other = "other"
)

type labels struct{ route, model, backend string }

// series holds the metrics of one combination of labels.
type series struct {
	input, cached, output prometheus.Counter
	wait, firstToken      prometheus.Observer
	usedAt                time.Time // guarded by metrics.mu
}

type metrics struct {
	tokens           *prometheus.CounterVec
	wait, firstToken *prometheus.HistogramVec

	mu      sync.Mutex // guards the fields below
	series  map[labels]*series
	sweptAt time.Time
}

func newMetrics(reg prometheus.Registerer) *metrics {
	auto, names := promauto.With(reg), []string{"route", "model", "backend"}
	return &metrics{
		series: map[labels]*series{},
		tokens: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_model_tokens_total",
			Help: "Tokens of the calls of named routes, including estimates. The types do not overlap: input (not cached), cached, output.",
		}, []string{"route", "model", "backend", "type"}),
		wait: auto.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "aquifer_model_wait_seconds",
			Help:    "Time from the arrival of a model call to its last attempt, or to its end if it was still waiting.",
			Buckets: []float64{0.01, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 600, 3600},
		}, names),
		firstToken: auto.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "aquifer_model_first_token_seconds",
			Help:    "Time from sending a model call to the first output of its stream.",
			Buckets: []float64{0.025, 0.05, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60, 120},
		}, names),
	}
}

// seriesOf returns the metrics for l. A model gets a label only once a backend has served it, because a client may name any.
func (m *metrics) seriesOf(l labels, served bool, now time.Time) *series {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.series[l]
	if s == nil {
		exists := served || m.hasModel(l)
		if !exists || !m.makeRoom(now) {
			l.model, l.backend = other, other
		}
		if s = m.series[l]; s == nil {
			s = m.add(l)
		}
	}
	s.usedAt = now
	return s
}

func (m *metrics) hasModel(l labels) bool {
	for known := range m.series {
		if known.route == l.route && known.model == l.model {
			return true
		}
	}
	return false
}

// makeRoom reports whether another combination fits, if necessary after deleting the idle ones.
func (m *metrics) makeRoom(now time.Time) bool {
	if len(m.series) < maxLabelSets || now.Sub(m.sweptAt) < time.Minute {
		return len(m.series) < maxLabelSets
	}
	m.sweptAt = now
	for l, s := range m.series {
		if now.Sub(s.usedAt) >= idleTime {
			values := l.values()
			m.tokens.DeletePartialMatch(values)
			m.wait.Delete(values)
			m.firstToken.Delete(values)
			delete(m.series, l)
		}
	}
	return len(m.series) < maxLabelSets
}

func (m *metrics) add(l labels) *series {
	l = labels{strings.Clone(l.route), strings.Clone(l.model), strings.Clone(l.backend)} // they may point into a request
	values := l.values()
	tokens := m.tokens.MustCurryWith(values)
	s := &series{
		input: tokens.WithLabelValues("input"), cached: tokens.WithLabelValues("cached"), output: tokens.WithLabelValues("output"),
		wait: m.wait.With(values), firstToken: m.firstToken.With(values),
	}
	m.series[l] = s
	return s
}

func (l labels) values() prometheus.Labels {
	return prometheus.Labels{"route": l.route, "model": l.model, "backend": BackendLabel(l.backend)}
}

func (s *series) addRequest(r *Request) {
	s.input.Add(float64(r.Input - r.Cached))
	s.cached.Add(float64(r.Cached))
	s.output.Add(float64(r.Output))
	if r.FirstToken > 0 {
		s.firstToken.Observe(r.FirstToken.Seconds())
	}
}

// BackendLabel hides the address in a backend's name, because GET /metrics needs no token. The numbers of GET /health would not do:
// they shift when a backend leaves, and a counter would jump.
func BackendLabel(name string) string {
	if !strings.ContainsAny(name, ":@") {
		return strings.ToValidUTF8(name, "?")
	}
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:4])
}
