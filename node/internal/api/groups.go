package api

import (
	"cmp"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// groupRoutes returns the routes of groups. They reject each request if the store has no index of groups.
func (h *handler) groupRoutes() []mux.Route {
	return []mux.Route{
		h.forUsers("GET /groups/{name}", mux.UserParam, h.group),
		h.forUsers("POST /groups/{name}/cancel", mux.UserParam, h.cancelGroup),
	}
}

// group serves GET /groups/{name}.
func (h *handler) group(w http.ResponseWriter, r *http.Request) int {
	user, name, err := groupOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	view, err := h.jobs.Group(r.Context(), user, name)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, view)
}

// cancelGroup serves POST /groups/{name}/cancel.
func (h *handler) cancelGroup(w http.ResponseWriter, r *http.Request) int {
	user, name, err := groupOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	done, err := h.jobs.CancelGroup(r.Context(), user, name)
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, done)
}

// groupOf returns the user and the name of the group that a request is about.
func groupOf(r *http.Request) (user, name string, _ error) {
	params, err := apiwire.ParseParams(r.URL.RawQuery, "user_id")
	user, name = params.Get("user_id"), r.PathValue("name")
	if err == nil && user == "" {
		err = fault.New(fault.Invalid, "user_id is required, because each user has groups of their own")
	}
	return user, name, cmp.Or(err, job.CheckGroupName("the group's name", name))
}

// checkGroups rejects a job that names a group if it could bypass the queue, or reach a node without groups.
func (h *handler) checkGroups(r *http.Request, q *job.Request) error {
	switch {
	case !q.NamesGroup():
		return nil
	case r.URL.Path != "/jobs":
		return fault.New(fault.Invalid,
			"group and after are not available at %s, whose request may bypass the queue; use POST /jobs", r.URL.Path)
	case h.CheckGroups == nil:
		return nil // the intake rejects the job
	}
	return h.CheckGroups()
}
