package node

import (
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// Handler returns the HTTP handler of the node's API, the same that the API port serves. It may be called before Run.
//
// A request that arrives before the node is ready waits for it. The shutdown waits for requests in progress, as it does for
// those on the API port. Later requests get status 503, as do all requests if Run fails to start the node.
func (n *Node) Handler() http.Handler { return n.embedded }

// Client returns a client that calls Handler in process, without a connection. The client needs no token, and may use the
// operator's routes.
func (n *Node) Client() *client.Client {
	c, _ := client.New("http://localhost", client.InProcess(auth.Grant(n.Handler(), mux.Admin))) // New fails only for an invalid URL
	return c
}

// embeddedHandler implements Node.Handler. It tracks its requests, because the node's http.Server does not see them.
type embeddedHandler struct {
	started   chan struct{} // closed when the node has started or has failed to start
	startOnce sync.Once

	// aborted is cancelled to abort the requests in progress.
	aborted context.Context
	abort   context.CancelFunc

	mu     sync.RWMutex // guards api, and keeps active from growing once api is nil
	api    http.Handler // nil unless the node accepts requests
	active sync.WaitGroup
}

func newEmbeddedHandler() *embeddedHandler {
	h := &embeddedHandler{started: make(chan struct{})}
	h.aborted, h.abort = context.WithCancel(context.Background())
	return h
}

// set directs waiting and new requests to api. With nil, they are rejected.
func (h *embeddedHandler) set(api http.Handler) {
	h.mu.Lock()
	h.api = api
	h.mu.Unlock()
	h.startOnce.Do(func() { close(h.started) })
}

// shutdown rejects new requests and waits for those in progress.
func (h *embeddedHandler) shutdown() {
	h.set(nil)
	h.active.Wait()
}

// close rejects new requests and cancels those in progress.
func (h *embeddedHandler) close() {
	h.set(nil)
	h.abort()
}

// enter counts a request as active and returns the handler for it. It returns nil if the node accepts no requests.
func (h *embeddedHandler) enter() http.Handler {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if h.api != nil {
		h.active.Add(1)
	}
	return h.api
}

// ServeHTTP implements http.Handler.
func (h *embeddedHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case <-h.started:
	case <-r.Context().Done():
	}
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
