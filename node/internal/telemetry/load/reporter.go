package load

import (
	"net/http"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

// A sample is kept for sampleAge. A sample visits every target and user, so a slow sample is kept for sampleCostRatio times as
// long as it took, up to maxSampleAge.
const (
	sampleAge       = 250 * time.Millisecond
	maxSampleAge    = 5 * time.Second
	sampleCostRatio = 50
)

// Reporter samples the node's load on demand, so an idle node does no work for it. A Reporter is safe for concurrent use.
type Reporter struct {
	read   func() Readings
	latest atomic.Pointer[sample]

	sampling sync.Mutex // held while a sample is taken; guards cpu and fill
	cpu      cpuMeter
	fill     fillMeter
}

// sample is an immutable load report.
type sample struct {
	expires time.Time
	load    registry.Load
	filling bool
	values  [5]string // the values of the headers, formatted once for all responses
}

// NewReporter returns a Reporter that calls read for each sample. The calls are never concurrent.
func NewReporter(read func() Readings) *Reporter { return &Reporter{read: read} }

// Load returns the current report.
func (r *Reporter) Load() registry.Load { return r.current().load }

// HasRoom reports whether the node can go on accepting jobs at its current rate for minutes.
func (r *Reporter) HasRoom() bool { return !r.current().filling }

// current returns the latest sample, after replacing an expired one. Callers do not wait for another caller's sample, except for
// the first sample.
func (r *Reporter) current() *sample {
	latest := r.latest.Load()
	switch {
	case latest == nil:
		r.sampling.Lock()
	case time.Until(latest.expires) > 0 || !r.sampling.TryLock():
		return latest
	}
	defer r.sampling.Unlock()
	if r.latest.Load() == latest {
		r.latest.Store(r.take())
	}
	return r.latest.Load()
}

func (r *Reporter) take() *sample {
	start := time.Now()
	readings := r.read()
	l := estimate(readings, r.cpu.observe(start, cpuTime(), runtime.GOMAXPROCS(0)))
	s := &sample{load: l, expires: start.Add(min(max(sampleAge, sampleCostRatio*time.Since(start)), maxSampleAge))}
	s.filling = r.fill.observe(start, readings)
	for i, n := range [...]int{l.Fullness, l.HTTPUsers, l.HTTPCapacity, l.WSSessions, l.WSCapacity} {
		s.values[i] = strconv.Itoa(n)
	}
	return s
}

// setHeaders sets the load headers, in canonical form. The slices have no spare capacity, so an append cannot modify the sample.
func (s *sample) setHeaders(h http.Header) {
	h["X-Aqueduct-Fullness"] = s.values[0:1:1]
	h["X-Aqueduct-Http-Users"] = s.values[1:2:2]
	h["X-Aqueduct-Http-Capacity"] = s.values[2:3:3]
	h["X-Aqueduct-Ws-Sessions"] = s.values[3:4:4]
	h["X-Aqueduct-Ws-Capacity"] = s.values[4:5:5]
}

// Handler adds the load headers to every response of next.
func (r *Reporter) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		reporting := &responseWriter{ResponseWriter: w, reporter: r}
		next.ServeHTTP(reporting, req)
		reporting.report()
	})
}

// responseWriter sets the load headers at the last moment. A gateway attributes the headers to the node that it called, so they
// must replace those that a handler has copied from another node or from a target.
type responseWriter struct {
	http.ResponseWriter
	reporter *Reporter
	reported bool
}

func (w *responseWriter) report() {
	if !w.reported {
		w.reported = true
		w.reporter.current().setHeaders(w.Header())
	}
}

// WriteHeader implements http.ResponseWriter. An interim response, such as 103, gets no load headers.
func (w *responseWriter) WriteHeader(status int) {
	if status >= http.StatusOK || status == http.StatusSwitchingProtocols {
		w.report()
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *responseWriter) Write(p []byte) (int, error) {
	w.report()
	return w.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (w *responseWriter) FlushError() error {
	w.report()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Flush implements http.Flusher.
func (w *responseWriter) Flush() { _ = w.FlushError() }

// Unwrap lets http.ResponseController set deadlines and hijack the connection.
func (w *responseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
