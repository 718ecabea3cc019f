package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// alreadyFinished is the body of the 409 for a job that finished before it could be cancelled.
type alreadyFinished struct {
	Error  string     `json:"error"`
	JobID  string     `json:"job_id"`
	Status job.Status `json:"status"`
	Reason string     `json:"reason,omitempty"`
}

// cancel serves POST /jobs/{id}/cancel. It responds with the cancelled job.
func (h lookup) cancel(w http.ResponseWriter, r *http.Request) int {
	if h.Cancel == nil {
		return h.fail(w, r, fault.New(fault.Invalid, "this node cannot cancel jobs"))
	}
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	s, err := h.Cancel(r.Context(), id)
	if err == nil && h.ConfirmCancelled != nil {
		err = h.ConfirmCancelled(r.Context(), s.Job)
	}
	switch {
	case fault.Is(err, fault.Conflict):
		return writeJSON(w, http.StatusConflict, alreadyFinished{asFault(err).Detail, id.String(), s.State.Phase(), s.State.Reason})
	case err != nil:
		return h.forwardJobLookup(w, r, id, err)
	}
	return h.writeDetail(w, r, s, nil)
}
