// Package llmsim simulates the APIs of model providers for tests, benchmarks and the pilot. It runs no model.
//
// A [Server] combines three independent parts. Its [Format] is the wire format. For each [Model], a [Limiter] admits or rejects a call,
// and a function chooses the text, the usage and the latency of the response. A provider's file has its Format and its [LimitStyle].
//
// An [Engine] simulates a GPU server instead, whose times follow from its batch and its prompt cache. A [Generator] makes its workloads.
//
// The aquifer command imports this package for [KVCache]. Declare no package-level variable that needs code to initialize it, so that
// the linker drops everything else.
package llmsim

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// A Server simulates one API for one API key. It responds with a 4xx status to a wrong path, API key, body or model.
type Server struct {
	Format Format
	APIKey string
	Models map[string]*Model
	// InBand sends the rejection of a stream as an event inside a 200. The Format must be an InBandFormat.
	InBand bool
}

// A Model has its own limits and counters.
type Model struct {
	Limiter  Limiter     // nil admits every call
	Generate func(*Call) // describes the response to an admitted call

	mu     sync.Mutex
	counts Counts
}

// Counts are the calls that a model has received.
type Counts struct {
	Executed int // admitted, and so charged
	Rejected int
	Aborted  int // executed, but the connection closed before the response ended
}

// Counts returns the calls since the last ResetCounts.
func (m *Model) Counts() Counts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts
}

// ResetCounts sets the counters to zero.
func (m *Model) ResetCounts() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts = Counts{}
}

func (m *Model) increment(counter *int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	*counter++
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := s.readCall(w, r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	m := s.Models[c.Model]
	if m == nil {
		http.Error(w, fmt.Sprintf("unknown model %q", c.Model), http.StatusNotFound)
		return
	}
	c.Header.Set("Content-Type", "application/json")
	if m.Limiter != nil {
		if rejection := m.Limiter.Admit(c); rejection != nil {
			m.increment(&m.counts.Rejected)
			maps.Copy(c.Header, rejection.Header)
			s.reject(w, c, rejection)
			return
		}
	}
	m.increment(&m.counts.Executed)
	m.Generate(c)
	parts := []string{s.Format.Body(c)}
	if c.Stream {
		c.Header.Set("Content-Type", "text/event-stream")
		parts = s.Format.Events(c)
	}
	complete := send(w, c, http.StatusOK, parts...)
	if !complete {
		m.increment(&m.counts.Aborted)
	}
}

// send writes the parts of a response with the call's latency. It reports whether the client stayed for all of them.
func send(w http.ResponseWriter, c *Call, status int, parts ...string) bool {
	defer c.finish()
	if c.Gzip {
		// A client that does not ask for gzip would otherwise pass a test of compression without any.
		if !strings.Contains(c.Request.Header.Get("Accept-Encoding"), "gzip") {
			http.Error(w, "the request does not accept gzip", http.StatusNotAcceptable)
			return true
		}
		c.Header.Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		w = gzipWriter{w, z}
	}
	share := c.Generation / time.Duration(len(parts))
	wait := c.Delay + share
	for i, part := range parts {
		if !ctxtime.Sleep(c.Request.Context(), wait) {
			return false
		}
		wait = share
		if i == len(parts)-1 {
			c.finish() // before the client can send its next call
		}
		if i == 0 {
			w.WriteHeader(status)
		}
		fmt.Fprint(w, part)
		if len(parts) > 1 {
			_ = http.NewResponseController(w).Flush() // a closed connection ends the request's context
		}
	}
	return true
}

// A gzipWriter compresses a response, and holds nothing back.
type gzipWriter struct {
	http.ResponseWriter
	z *gzip.Writer
}

func (w gzipWriter) Write(p []byte) (int, error) {
	n, err := w.z.Write(p)
	return n, cmp.Or(err, w.z.Flush())
}

func (w gzipWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
