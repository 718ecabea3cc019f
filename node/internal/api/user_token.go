package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// confineSubmission makes a job belong to the user of a user token. It also writes the user into the body, which may go on to
// another node or region.
func (h *handler) confineSubmission(r *http.Request, draft *job.Draft, body *[]byte) error {
	user := caller.User(r.Context())
	switch named := draft.UserID(); {
	case user == "":
		return nil
	case named != "" && named != user:
		return &statusError{http.StatusForbidden, auth.OtherUser("user_id", user, named)}
	case draft.SharedScope():
		return &statusError{http.StatusForbidden, auth.NoSharedKeys}
	case named == user:
		return nil
	}
	filled, err := draft.SetUserID(*body, user)
	if err != nil {
		return err
	}
	if size := int64(len(filled)); h.MaxBodyBytes > 0 && size > h.MaxBodyBytes { // the tenant's owner would reject it
		return tooLarge(h.MaxBodyBytes, size)
	}
	for cap(*body) < len(filled) {
		if err := h.grow(body); err != nil {
			return err
		}
	}
	*body = append((*body)[:0], filled...)
	return nil
}

// confineJob keeps a job that a user token submits or redrives within the limits of its user.
func (h *handler) confineJob(q *job.Request) error {
	if q.Route != "" {
		h.countRedrivenCall(q)
		return nil
	}
	q.Confined = true
	q.PublicOnly = true
	if h.CheckConfined == nil {
		return nil
	}
	if err := h.CheckConfined(q); err != nil {
		return &statusError{http.StatusForbidden, err.Error()}
	}
	return nil
}

// countRedrivenCall inspects a route's call again if it would not count: v0.10.0 has stored its copy, or another region has sent it.
func (h *handler) countRedrivenCall(q *job.Request) {
	if q.Call == nil || q.Call.Crossed {
		j := job.Job{Request: *q}
		j.Request.Call = nil
		h.Via.Adopt(&j)
		*q = j.Request
	}
}

// onlyOwnJob makes the job of another user look to a user token like a job that does not exist.
//
// The node finds the job's user before it serves or forwards the request, and a job never changes its user. The check therefore
// holds wherever the job is.
func (h *handler) onlyOwnJob(serve jobEndpoint) jobEndpoint {
	return func(w http.ResponseWriter, r *http.Request, id job.ID) int {
		if err := h.checkOwnJob(r, id); err != nil {
			return h.fail(w, r, err)
		}
		return serve(w, r, id)
	}
}

// checkOwnJob returns a NotFound fault if a request has the token of another user than a job's.
func (h *handler) checkOwnJob(r *http.Request, id job.ID) error {
	user := caller.User(r.Context())
	if user == "" {
		return nil
	}
	head, err := h.jobs.Head(r.Context(), id)
	if err == nil && head.UserID != user {
		return fault.New(fault.NotFound, "job not found")
	}
	return err
}
