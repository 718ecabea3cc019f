package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/api/timeline"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

func (h *handler) timelineRoute() mux.Route {
	route := h.forUsers("GET /users/timeline", mux.UserParam, h.timeline)
	route.Access = mux.Admin // as for the list of sessions
	return route
}

// timeline serves GET /users/timeline: one user's jobs, calls and sessions in the fleet, newest first.
func (h *handler) timeline(w http.ResponseWriter, r *http.Request) int {
	filter, err := timeline.ParseFilter(r.URL.RawQuery)
	if err != nil {
		return h.fail(w, r, err)
	}
	page, err := h.Timeline.Read(r.Context(), h.jobs, filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, page)
}
