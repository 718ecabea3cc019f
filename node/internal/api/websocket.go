package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// webSocket serves GET /websocket. The WebSocket server writes its own responses and counts its own handshakes.
func (h *handler) webSocket(w http.ResponseWriter, r *http.Request) {
	if h.WebSocket == nil {
		h.fail(w, r, fault.New(fault.NotFound, "WebSockets are disabled on this node"))
		return
	}
	h.WebSocket.ServeHTTP(w, r)
}

// checkSession checks the session that is to get a new job's outcome. confined means that a user token has submitted it.
func (h *handler) checkSession(q *job.Request, confined bool) error {
	if confined {
		q.ConfineSession()
	}
	a := q.Session()
	switch {
	case h.CheckSession == nil:
		return fault.New(fault.Invalid, "webhook_url must not be a session while WebSockets are disabled, got %.200q",
			q.ShownWebhookURL())
	case confined && a.User != q.UserID:
		return &statusError{http.StatusForbidden, auth.OtherUser("user_id in webhook_url", q.UserID, a.User)}
	case a.Route != "" && a.User != q.UserID:
		return fault.New(fault.Invalid, "user_id in webhook_url must be absent or the job's user with route, got %.64q", a.User)
	}
	if err := h.CheckSession(a); err != nil {
		return fault.New(fault.Invalid, "webhook_url must name a session, got %.200q: %v", q.ShownWebhookURL(), err)
	}
	return nil
}
