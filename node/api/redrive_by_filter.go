package api

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"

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
//
// Jobs with an order key go from oldest to newest instead. The cursor stays at the first page that has one until all are redriven.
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
	ordered, err := h.orderedFrom(r.Context(), filter, found)
	if err != nil {
		return h.fail(w, r, err)
	}
	others := h.notRedriven(r.Context(), slices.DeleteFunc(slices.Clone(found.jobs), selected.ordered))
	redriven := []receipt{}
	for i, id := range slices.Concat(ordered, others) {
		resume := id
		if i < len(ordered) {
			resume = found.jobs[0].id
		}
		if len(redriven) == filter.query.Limit {
			found.resumeAt(resume)
			break
		}
		o := h.actOnJob(r, id, "redrive", d.serve)
		if o.movedOn() {
			continue
		}
		var got receipt
		if o.status != http.StatusCreated || json.Unmarshal(o.Bytes(), &got) != nil {
			if len(redriven) == 0 {
				return o.relay(w)
			}
			found.resumeAt(resume)
			break
		}
		redriven = append(redriven, got)
	}
	return writeJSON(w, http.StatusOK, redrivePage{redriven, found.end()})
}

// orderedFrom returns the jobs with an order key that are left to redrive on a page and all later ones, oldest first. If the page
// itself has none, it reads no further.
func (h *handler) orderedFrom(ctx context.Context, f jobFilter, page selection) (ids []job.ID, err error) {
	f.params, f.query.Limit = maps.Clone(f.params), maxLimit
	f.params.Set("limit", strconv.Itoa(maxLimit))
	for {
		ids = append(ids, h.notRedriven(ctx, slices.DeleteFunc(slices.Clone(page.jobs), selected.unordered))...)
		if len(ids) == 0 || page.next.IsZero() {
			slices.Reverse(ids)
			return ids, nil
		}
		f.query.Before = page.next
		f.params.Set("cursor", cursorOf(page.next))
		if page, err = h.selectJobs(ctx, f); err != nil {
			return nil, err
		}
	}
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
