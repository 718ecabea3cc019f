package main

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// A region's backend runs backendSlots calls at once. Each takes callTime, and its text starts after about a sixth of that.
const (
	backendSlots = 16
	callTime     = 4 * time.Second
	// regionCapacity is in calls a second.
	regionCapacity = backendSlots / (float64(callTime) / float64(time.Second))
)

// modelBackend is a simulated model server that records the calls that it executes. It is safe for concurrent use.
type modelBackend struct {
	url     string
	server  *http.Server
	serving sync.WaitGroup

	mu       sync.Mutex // guards executed
	executed map[string][]time.Time
}

func startModelBackend() (*modelBackend, error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b := &modelBackend{url: "http://" + ln.Addr().String(), executed: make(map[string][]time.Time)}
	b.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: &llmsim.Server{
		Format: llmsim.OpenAI{}, Models: map[string]*llmsim.Model{"simulated": {Generate: b.generate}},
	}}
	b.serving.Go(func() { _ = b.server.Serve(ln) }) // a server that fails shows as failed calls
	return b, nil
}

func (b *modelBackend) generate(c *llmsim.Call) {
	c.Text, c.Generation = []string{"You ", "said ", "this", ": ", c.Prompt}, callTime
	b.mu.Lock()
	defer b.mu.Unlock()
	b.executed[c.Prompt] = append(b.executed[c.Prompt], time.Now())
}

// textFor returns the whole text of the response to a prompt.
func textFor(prompt string) string { return "You said this: " + prompt }

// executions returns when the backend has started each execution of a prompt.
func (b *modelBackend) executions(prompt string) []time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.executed[prompt]
}

// fail refuses new connections. The streams in progress finish, because no node could rescue them.
func (b *modelBackend) fail(ctx context.Context) {
	b.serving.Go(func() { _ = b.server.Shutdown(ctx) }) // close ends what remains
}

func (b *modelBackend) close() {
	_ = b.server.Close() // the run is over
	b.serving.Wait()
}
