package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// webSocket serves GET /websocket. The WebSocket server writes its own responses and counts its own handshakes.
func (h *handler) webSocket(w http.ResponseWriter, r *http.Request) {
	if h.WebSocket == nil {
		h.fail(w, r, fault.New(fault.NotFound, "WebSockets are disabled on this node"))
		return
	}
	h.WebSocket.ServeHTTP(w, r)
}
