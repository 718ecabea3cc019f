package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// markIfSafe marks a call that does no harm if a silent peer runs it too, so that it does not wait for that peer. A webhook would be
// delivered twice, and an order key or a shared scope ties the call to others.
func (h *handler) markIfSafe(r *http.Request, q *job.Request) *http.Request {
	safeMethod := q.Method == http.MethodGet || q.Method == http.MethodHead || q.Method == http.MethodOptions
	if h.Cluster == nil || !safeMethod || q.Ordered() || q.Scope == job.ScopeShared || q.WebhookURL != "" {
		return r
	}
	return r.WithContext(liveness.WithKind(r.Context(), liveness.Repeatable))
}
