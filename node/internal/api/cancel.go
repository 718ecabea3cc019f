package api

import (
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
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
func (h *handler) cancel(w http.ResponseWriter, r *http.Request, id job.ID) int {
	var found fleetjobs.Found
	err := h.endWork(r, id, operations.Cancel, func() (err error) {
		found, err = h.jobs.CancelJob(r.Context(), originOf(r), id)
		return err
	})
	if _, fromPeer := errors.AsType[*fleetjobs.PeerError](err); !fromPeer && fault.Is(err, fault.Conflict) {
		state := found.Snapshot.State
		body := alreadyFinished{apiwire.AsFault(err).Detail, id.String(), state.Phase(), state.Reason}
		return writeJSON(w, http.StatusConflict, body)
	}
	return h.writeFound(w, r, found, err)
}

// endWork calls end if the request may change a job. If that job's node is away, the action is stored.
func (h *handler) endWork(r *http.Request, id job.ID, action operations.Action, end func() error) error {
	err := h.checkOwnJob(r, id)
	if err == nil {
		err = end()
	}
	stored := operations.Request{Action: action, User: caller.User(r.Context()), Job: id}
	return h.jobs.StoreIfAway(r.Context(), originOf(r), stored, err)
}

// cancelByFilter serves POST /jobs/cancel, which cancels one page of the unfinished jobs that match a filter.
func (h *handler) cancelByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := guardedFilterOf(r, fleetjobs.CancelFilter)
	if err != nil {
		return h.fail(w, r, err)
	}
	page, err := h.jobs.Cancel(r.Context(), originOf(r), filter)
	return h.writeChange(w, r, page, err)
}

// writeChange responds with a page of a change by filter, or with err.
func (h *handler) writeChange(w http.ResponseWriter, r *http.Request, page fleetjobs.ChangePage, err error) int {
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, page)
}

// guardedFilterOf reads the filter of a cancellation or a deletion from the query string, and confines it to the user
// of a user token.
func guardedFilterOf(
	r *http.Request, parse func(url.Values, string) (fleetjobs.Filter, error),
) (fleetjobs.Filter, error) {
	if n, _ := io.ReadFull(r.Body, make([]byte, 1)); n > 0 {
		return fleetjobs.Filter{}, fault.New(fault.Invalid,
			"the filter must be in the query string, such as ?user_id=alice, and the body must be empty")
	}
	params, err := apiwire.ParseParams(r.URL.RawQuery, fleetjobs.FilterParams("all")...)
	if err != nil {
		return fleetjobs.Filter{}, err
	}
	// The token check does not set user_id, because the token's user would then pass for a filter that the client has
	// chosen.
	user, named := caller.User(r.Context()), params.Get("user_id")
	if user != "" && named != "" && named != user {
		return fleetjobs.Filter{}, &statusError{http.StatusForbidden, auth.OtherUser("user_id", user, named)}
	}
	return parse(params, user)
}
