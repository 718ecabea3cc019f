package api

import (
	"net/http"

	"github.com/go-json-experiment/json"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redrivePage is the response to POST /jobs/redrive. An empty page may still have a cursor.
type redrivePage struct {
	Redriven []receipt `json:"redriven"`
	pageEnd
}

// redriveByFilter serves POST /jobs/redrive, which redrives one page of the jobs that match a filter, from newest to oldest. It
// stops at the first job that is rejected. The cursor then leads to that job, or its rejection is the response if it was the first.
func (h *handler) redriveByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := redriveFilterOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	d, err := h.readRedrive(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	select {
	case h.redriving <- struct{}{}:
		defer func() { <-h.redriving }()
	case <-r.Context().Done():
		return statusClientClosed
	}
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	redriven := []receipt{}
	for _, id := range h.notRedriven(r.Context(), found.jobs) {
		o := h.actOnJob(r, id, "redrive", d.serve)
		if o.movedOn() {
			continue
		}
		var got receipt
		if o.status != http.StatusCreated || json.Unmarshal(o.Bytes(), &got) != nil {
			if len(redriven) == 0 {
				return o.relay(w)
			}
			found.resumeAt(id)
			break
		}
		redriven = append(redriven, got)
	}
	return writeJSON(w, http.StatusOK, redrivePage{redriven, found.end()})
}

// redriveFilterOf reads the filter from the query string. Without status and response_status, it selects only failed jobs.
func redriveFilterOf(r *http.Request) (jobFilter, error) {
	params, err := paramsOf(r.URL.RawQuery, filterParams()...)
	switch {
	case err != nil:
		return jobFilter{}, err
	case params.Get("status") == string(job.Queued):
		return jobFilter{}, fault.New(fault.Invalid, `status must be completed or failed, because only finished jobs can be redriven, got "queued"`)
	case !params.Has("status") && !params.Has("response_status"):
		params.Set("status", string(job.Failed))
	}
	if !params.Has("redrivable") {
		params.Set("redrivable", "true")
	}
	return filterOf(params, maxLimit, scopeNode)
}
