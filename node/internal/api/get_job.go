package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// getJob serves GET /jobs/{id}.
func (h *handler) getJob(w http.ResponseWriter, r *http.Request, id job.ID) int {
	found, err := h.jobs.Get(r.Context(), id, clientRelay{h, w, r, id})
	return h.writeFound(w, r, found, err)
}

// writeFound responds with a job, or with err.
func (h *handler) writeFound(w http.ResponseWriter, r *http.Request, found fleetjobs.Found, err error) int {
	return h.respond(w, r, found.Reply, err, func() int {
		doc, err := h.jobs.Describe(r.Context(), found, wantsOnlyStart(r))
		return h.writeDocument(w, r, doc, err)
	})
}
