package lifecycle

import (
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// Handler serves the API in process. It tracks its requests, because the node's http.Server does not see them.
type Handler struct {
	started   chan struct{} // closed when the node has started or has failed to start
	startOnce sync.Once

	// aborted is cancelled to abort the requests in progress.
	aborted context.Context
	abort   context.CancelFunc

	mu     sync.RWMutex // guards api, and keeps active from growing once api is nil
	api    http.Handler // nil unless the node accepts requests
	active sync.WaitGroup
}

// NewHandler returns a Handler whose requests wait for Set or Close.
func NewHandler() *Handler {
	h := &Handler{started: make(chan struct{})}
	h.aborted, h.abort = context.WithCancel(context.Background())
	return h
}

// Set directs waiting and new requests to api. With nil, they are rejected.
func (h *Handler) Set(api http.Handler) {
	h.mu.Lock()
	h.api = api
	h.mu.Unlock()
	h.startOnce.Do(func() { close(h.started) })
}

// shutdown rejects new requests and waits for those in progress.
func (h *Handler) shutdown() {
	h.Set(nil)
	h.active.Wait()
}

// Close rejects new requests and cancels those in progress.
func (h *Handler) Close() {
	h.Set(nil)
	h.abort()
}

// enter counts a request as active and returns the handler for it. It returns nil if the node accepts no requests.
func (h *Handler) enter() http.Handler {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.api != nil {
		h.active.Add(1)
	}
	return h.api
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	chans.Await(r.Context(), h.started)
	api := h.enter()
	if api == nil {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = io.WriteString(w, `{"error":"the node is not running"}`+"\n")
		return
	}
	defer h.active.Done()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.aborted, cancel)()
	api.ServeHTTP(w, r.WithContext(ctx))
}
