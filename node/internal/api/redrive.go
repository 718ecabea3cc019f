package api

import (
	"bytes"
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redrive serves POST /jobs/{id}/redrive, which runs a finished job again as a new job.
func (h *handler) redrive(w http.ResponseWriter, r *http.Request, id job.ID) int {
	o, err := h.readRedrive(w, r, fleetjobs.ParseRedrive)
	if err == nil {
		o.Again, err = apiwire.FlagParam(r.URL.Query(), "again")
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	o.Once = r.URL.Query().Has("once")
	got, err := h.jobs.RedriveJob(r.Context(), originOf(r), id, o)
	return h.respond(w, r, got.Reply, err, func() int { return h.accepted(w, r, got.Receipt) })
}

// redriveByFilter serves POST /jobs/redrive, which redrives one page of the jobs that match a filter.
func (h *handler) redriveByFilter(w http.ResponseWriter, r *http.Request) int {
	params, err := apiwire.ParseParams(r.URL.RawQuery, fleetjobs.FilterParams("again")...)
	if err != nil {
		return h.fail(w, r, err)
	}
	filter, err := fleetjobs.RedriveFilter(params)
	if err != nil {
		return h.fail(w, r, err)
	}
	o, err := h.readRedrive(w, r, fleetjobs.ParseRedrive)
	if err != nil {
		return h.fail(w, r, err)
	}
	page, err := h.jobs.Redrive(r.Context(), originOf(r), filter, o)
	return h.writeChange(w, r, page, err)
}

// optionsParser parses the body of a redrive or a redelivery.
type optionsParser func(body []byte) (fleetjobs.RedriveOptions, error)

// readRedrive is readOptions, unless the node is draining.
func (h *handler) readRedrive(
	w http.ResponseWriter, r *http.Request, parse optionsParser,
) (fleetjobs.RedriveOptions, error) {
	if err := h.drainingFault(); err != nil {
		return fleetjobs.RedriveOptions{}, err
	}
	return h.readOptions(w, r, parse)
}

func (h *handler) readOptions(
	w http.ResponseWriter, r *http.Request, parse optionsParser,
) (fleetjobs.RedriveOptions, error) {
	body := h.buffer()
	defer h.release(body)
	if err := h.readBody(w, r, body); err != nil {
		return fleetjobs.RedriveOptions{}, err
	}
	o, err := parse(bytes.Clone(*body))
	if auth.Confined(r) {
		o.Confine = h.confineJob
	}
	return o, err
}

// compareRerun serves POST fleetjobs.RerunsPath. It responds with 200 if the job is a rerun that has the body's
// headers, and otherwise with 409.
func (h *handler) compareRerun(w http.ResponseWriter, r *http.Request, id job.ID) int {
	o, err := h.readOptions(w, r, fleetjobs.ParseRedrive)
	if err != nil {
		return h.fail(w, r, err)
	}
	reply, err := h.jobs.CompareRerun(r.Context(), originOf(r), id, o)
	return h.respond(w, r, reply, err, func() int { return writeJSON(w, http.StatusOK, struct{}{}) })
}

// redriven serves GET fleetjobs.RedrivenPath. It returns those of the comma-separated ids whose copy on this node has
// been redriven, or with a scope on any node of the region.
func (h *handler) redriven(w http.ResponseWriter, r *http.Request) int {
	texts := strings.Split(r.URL.Query().Get("ids"), ",")
	if n := len(texts); n > fleetjobs.MaxLimit {
		return h.fail(w, r, fault.New(fault.Invalid, "ids must have at most %d job IDs, got %d", fleetjobs.MaxLimit, n))
	}
	ids, scope := make([]job.ID, len(texts)), fanout.Node
	for i, text := range texts {
		id, err := job.ParseID(text)
		if err != nil {
			return h.fail(w, r, fault.New(fault.Invalid, "ids must be job IDs, got %.64q", text))
		}
		ids[i] = id
	}
	if r.URL.Query().Has("scope") {
		scope = fanout.Region
	}
	return writeJSON(w, http.StatusOK, h.jobs.Redriven(r.Context(), scope, ids))
}
