package api

import (
	"maps"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// jobOutcome is the response to the cancellation or redrive of one of the jobs that a filter has selected.
type jobOutcome struct {
	status int
	*bufferedResponse
}

// actOnJob serves POST /jobs/{id}/action on behalf of r. The job takes the path of a client's request, which finds its node even
// during a handoff. action may have a query string.
func (h *handler) actOnJob(r *http.Request, id job.ID, action string, serve func(lookup, http.ResponseWriter, *http.Request) int) jobOutcome {
	action, query, _ := strings.Cut(action, "?")
	single := withPath(r, "/jobs/"+id.String()+"/"+action)
	single.URL.RawQuery, single.Body, single.GetBody = query, http.NoBody, nil
	single.SetPathValue("id", id.String())
	w := &bufferedResponse{header: make(http.Header)}
	return jobOutcome{h.withSecondLookup(serve)(w, single), w}
}

// movedOn reports whether the job has expired or changed its status since the filter selected it.
func (o jobOutcome) movedOn() bool {
	return o.status == http.StatusNotFound || o.status == http.StatusConflict
}

// lacksCredentials reports whether the job has lost credentials that the request does not replace. Only the text shows
// that, because the response may come from another node.
func (o jobOutcome) lacksCredentials() bool {
	return o.status == http.StatusConflict && strings.Contains(o.String(), intake.CredentialsRemoved)
}

// relay makes a rejection the response to the whole request.
func (o jobOutcome) relay(w http.ResponseWriter) int {
	if o.status == statusClientClosed {
		return o.status
	}
	maps.Copy(w.Header(), o.header)
	w.WriteHeader(o.status)
	_, _ = o.WriteTo(w) // a disconnected client cannot be sent an error
	return o.status
}

// cursorAt returns the cursor of the page that starts with a job.
func cursorAt(id job.ID) job.ID {
	for i := len(id) - 1; i >= 0; i-- { // a cursor excludes its own ID, so add one
		id[i]++
		if id[i] != 0 {
			break
		}
	}
	return id
}

// withPath returns a copy of r with another path.
func withPath(r *http.Request, path string) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Path = path
	r.URL.RawPath = ""
	return r
}
