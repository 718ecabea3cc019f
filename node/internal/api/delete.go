package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// deletedJob is the response to DELETE /jobs/{id}.
type deletedJob struct {
	JobID       string `json:"job_id"`
	Deleted     bool   `json:"deleted"`
	OperationID string `json:"operation_id,omitzero"`
}

// deleteJob serves DELETE /jobs/{id}. It responds with 200 only if no node can show a copy again.
func (h *handler) deleteJob(w http.ResponseWriter, r *http.Request, id job.ID) int {
	operationID, err := h.jobs.DeleteJob(r.Context(), id, caller.User(r.Context()))
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, deletedJob{id.String(), true, operationID})
}

// deleteByFilter serves DELETE /jobs, which deletes one page of the finished jobs that match a filter.
func (h *handler) deleteByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := guardedFilterOf(r, fleetjobs.DeleteFilter)
	if err != nil {
		return h.fail(w, r, err)
	}
	page, err := h.jobs.Delete(r.Context(), originOf(r), filter)
	return h.writeChange(w, r, page, err)
}

// deleteForPeer serves POST fleetjobs.DeletePath.
func (h *handler) deleteForPeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(q fleetjobs.Deletion) (fleetjobs.Deletion, error) {
		return h.jobs.DeleteForPeer(r.Context(), q), nil
	})
}
