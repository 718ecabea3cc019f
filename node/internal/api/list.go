package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// list serves GET /jobs, which lists jobs from newest to oldest.
func (h *handler) list(w http.ResponseWriter, r *http.Request) int {
	params, err := apiwire.ParseParams(r.URL.RawQuery, fleetjobs.FilterParams()...)
	if err != nil {
		return h.fail(w, r, err)
	}
	from, scope := originOf(r), fleetjobs.DefaultScope(params)
	if from.Peer { // a member asks for this node's part of its own list
		scope = fanout.Node
	}
	filter, err := fleetjobs.ParseFilter(params, fleetjobs.DefaultLimit, scope)
	if err != nil {
		return h.fail(w, r, err)
	}
	found, err := h.jobs.List(r.Context(), from, filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, found.Page(from))
}
