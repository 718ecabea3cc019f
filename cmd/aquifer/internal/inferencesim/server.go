// Package inferencesim simulates an inference server with a bounded KV cache. It runs no model.
//
// A request holds its tokens in the cache until it completes, and requests take longer in a larger batch. A request that does not fit
// gets 429 with Retry-After at once. Every response reports the cache utilization in an ORCA header.
package inferencesim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	cacheTokens          = 32_000
	minTokens, maxTokens = 600, 1400              // the size of a request, distributed uniformly
	timePerToken         = 600 * time.Microsecond // for a request that runs alone
	halfSpeedBatch       = 32                     // the number of other running requests that doubles timePerToken
)

// Server is the simulated server. It treats all methods and paths alike.
type Server struct {
	mu      sync.Mutex // guards the fields below
	sizes   *rand.Rand
	next    int // the size of the next request; kept until a request is admitted, so that rejections do not favor small requests
	used    int // tokens in the cache
	running int
}

// New returns a server with an empty cache. Every server draws the same sequence of request sizes.
func New() *Server {
	return &Server{sizes: rand.New(rand.NewPCG(1, 1)), next: (minTokens + maxTokens) / 2}
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
	w.Header().Set("Content-Type", "application/json")
	tokens, duration, ok := s.admit()
	if !ok {
		s.reportLoad(w.Header())
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprintln(w, `{"error": {"message": "the KV cache is full"}}`)
		return
	}
	ctxtime.Sleep(r.Context(), duration)
	s.reportLoad(w.Header())
	s.release(tokens)
	fmt.Fprintf(w, `{"model": "simulated", "usage": {"total_tokens": %d}}`+"\n", tokens)
}

// admit reserves cache space for a request, and returns the request's size and run time.
func (s *Server) admit() (tokens int, duration time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.used+s.next > cacheTokens {
		return 0, 0, false
	}
	tokens, s.next = s.next, minTokens+s.sizes.IntN(maxTokens-minTokens+1)
	duration = time.Duration(tokens*(halfSpeedBatch+s.running)) * timePerToken / halfSpeedBatch
	s.used += tokens
	s.running++
	return tokens, duration, true
}

func (s *Server) release(tokens int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= tokens
	s.running--
}

func (s *Server) reportLoad(h http.Header) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.Set("Endpoint-Load-Metrics", fmt.Sprintf("TEXT named_metrics.kv_cache_usage_perc=%.3f", float64(s.used)/cacheTokens))
}
