package sites

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// The values of owned_by in a model list.
const vllm, llamaCpp, ollama = "vllm", "llamacpp", "library"

// modelServer describes an inference server. Whatever its product, it schedules as vLLM does.
type modelServer struct {
	product string
	slots   int
	cache   int     // tokens
	speed   float64 // 1 is an A100 with 8 billion parameters
	metrics bool
}

func (s modelServer) String() string {
	return fmt.Sprintf("%s, %d slots, cache %d, speed %.2f, metrics %t", s.product, s.slots, s.cache, s.speed, s.metrics)
}

// runningServer serves a product's API from an llmsim.Engine.
type runningServer struct {
	modelServer
	engine *llmsim.Engine

	mu         sync.Mutex
	open, peak int // calls that are running or waiting
}

func (s modelServer) start() *runningServer {
	options := llmsim.EngineOptions{Slots: s.slots, CacheTokens: s.cache, Speed: s.speed, Metrics: s.metrics}
	return &runningServer{modelServer: s, engine: llmsim.NewEngine(options)}
}

func (s *runningServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPost:
		s.count(1)
		defer s.count(-1)
		r.URL.Path = strings.Replace(r.URL.Path, "/embeddings", "/completions", 1) // both take one step
		s.engine.ServeHTTP(w, r)
	case s.product == llamaCpp && r.URL.Path == "/props":
		fmt.Fprintf(w, `{"total_slots":%d}`, s.slots)
	case s.product == vllm:
		s.engine.ServeHTTP(w, r)
	default:
		s.translate(w, r)
	}
}

// translate serves the model list and the metrics of another product than vLLM.
func (s *runningServer) translate(w http.ResponseWriter, r *http.Request) {
	const labels = `{engine="0",model_name="` + llmsim.EngineModel + `"}`
	recorded := httptest.NewRecorder()
	s.engine.ServeHTTP(recorded, r)
	w.WriteHeader(recorded.Code)
	io.WriteString(w, strings.NewReplacer(
		"vllm:num_requests_running"+labels, "llamacpp:requests_processing",
		"vllm:num_requests_waiting"+labels, "llamacpp:requests_deferred",
		vllm, s.product,
	).Replace(recorded.Body.String()))
}

func (s *runningServer) count(calls int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open += calls
	s.peak = max(s.peak, s.open)
}
