package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// onlyOnce is a query parameter of the redrives that a filter causes. The job's node decides whether the job is still
// due, because another node may be serving the same filter.
const onlyOnce = "once"

// idOf returns the job ID in the request's path. A malformed ID is NotFound.
func idOf(r *http.Request) (job.ID, error) {
	id, err := job.ParseID(r.PathValue("id"))
	if err != nil {
		return id, fault.New(fault.NotFound, "job not found")
	}
	return id, nil
}

// redrive serves POST /jobs/{id}/redrive, which runs a finished job again as a new job.
func (h *handler) redrive(w http.ResponseWriter, r *http.Request) int {
	d, err := h.readRedrive(w, r)
	if err == nil {
		d.again, err = flagParam(r.URL.Query(), "again")
	}
	switch {
	case err != nil:
		return h.fail(w, r, err)
	case r.URL.Query().Has(onlyOnce): // a filter checks the copies of a whole page
		return h.withSecondLookup(d.serve)(w, r)
	}
	return h.withSecondLookup(d.serveOnce)(w, r)
}

// serve redrives the job in the request's path, on this node or on the one that has the job.
func (d redriveRequest) serve(h lookup, w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	unlock := h.Webhooks.Lock(r.Context(), id)
	if s, _ := h.Jobs.Get(r.Context(), id); !d.again && !s.State.RedrivenAs.IsZero() { // zero after an error
		unlock()
		if r.URL.Query().Has(onlyOnce) {
			return h.fail(w, r, alreadyRedriven(id))
		}
		return d.repeat(h.handler, w, r, s.State.RedrivenAs.String())
	}
	got, err := d.submit(r.Context(), h.Intake, id)
	unlock()
	switch {
	case err != nil:
		setLoad(w.Header(), got.Load)
		return h.forwardJobLookup(w, d.forPeer(r), id, err)
	case got.Duplicate && r.URL.Query().Has(onlyOnce):
		return h.fail(w, r, alreadyRedriven(id))
	case got.Duplicate && !d.changes.Empty():
		return d.repeat(h.handler, w, r, got.ID.String())
	}
	return h.accepted(w, r, got)
}
