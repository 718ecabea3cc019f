package main

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"
)

// targetLatency is how long the target takes for a request that it executes.
const targetLatency = 20 * time.Millisecond

// regionalTarget is an API that can be unavailable for some regions. It counts the executions of each key, and also
// accepts webhooks. It is safe for concurrent use.
type regionalTarget struct {
	url  string
	stop func() error

	mu       sync.Mutex // guards the fields below
	failing  []endpoint
	executed map[string]int
}

func startRegionalTarget() (*regionalTarget, error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	t := &regionalTarget{url: "http://" + ln.Addr().String(), executed: make(map[string]int)}
	mux := http.NewServeMux()
	mux.HandleFunc("/work/{key}", t.work)
	mux.HandleFunc("/stream", t.stream)
	mux.HandleFunc("/webhook", func(http.ResponseWriter, *http.Request) {})
	t.stop = serve(ln, mux)
	return t, nil
}

func (t *regionalTarget) close() { _ = t.stop() } // a server that fails shows as failed requests

// failFor makes the target respond with 503 to the given regions and to no others.
func (t *regionalTarget) failFor(regions ...endpoint) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failing = regions
}

func (t *regionalTarget) executions(key string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.executed[key]
}

// rejects responds with 503 if the request comes from a failing region, and reports whether it did.
func (t *regionalTarget) rejects(w http.ResponseWriter, r *http.Request) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	fails := slices.Contains(t.failing, regionOf(r.Header.Get("X-Aqueduct-Node-Id")))
	if fails {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	return fails
}

// stream sends events for four seconds.
func (t *regionalTarget) stream(w http.ResponseWriter, r *http.Request) {
	if t.rejects(w, r) {
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	for i := range 40 {
		fmt.Fprintf(w, "data: %d\n\n", i)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
		<-time.After(100 * time.Millisecond)
	}
}

func (t *regionalTarget) work(w http.ResponseWriter, r *http.Request) {
	if t.rejects(w, r) {
		return
	}
	key := r.PathValue("key")
	t.mu.Lock()
	t.executed[key]++
	t.mu.Unlock()
	<-time.After(targetLatency)
	fmt.Fprint(w, resultOf(key))
}

// resultOf is the target's response body for a key.
func resultOf(key string) string { return "result of " + key + "." }
