package api

import (
	"context"
	"encoding/json/v2"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redriveByFilter serves POST /jobs/redrive, which redrives one page of the jobs that match a filter, from newest to oldest. It
// stops at the first job that is rejected. The cursor then leads to that job, or its rejection is the response if it was the first.
//
// Jobs with an order key go from oldest to newest instead. The cursor stays at the first page that has one until all are redriven.
func (h *handler) redriveByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := h.redriveFilterOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	d, err := h.readRedrive(w, r)
	if err != nil {
		return h.fail(w, r, err)
	}
	if len(d.changes.Headers) > 0 && filter.query.Target == "" {
		return h.fail(w, r, fault.New(fault.Invalid,
			"target must name one host, so that no other gets the new headers, got none"))
	}
	if len(d.changes.WebhookHeaders) > 0 && (filter.receiver == "" || filter.receiver == anyReceiver) {
		return h.fail(w, r, fault.New(fault.Invalid,
			"receiver must name one host, so that no other gets the new webhook headers, got none"))
	}
	serve := func(w http.ResponseWriter, r *http.Request, f jobFilter) int { return h.redrivePage(w, r, f, d) }
	return h.applyChange(w, r, change{filter: filter, body: d.raw, empty: changePage{Redriven: []receipt{}}, serve: serve})
}

func (h *handler) redrivePage(w http.ResponseWriter, r *http.Request, filter jobFilter, d redriveRequest) int {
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
	if err := h.planRedrive(r.Context(), filter, found); err != nil {
		return h.fail(w, r, err)
	}
	redriven := []receipt{}
	var oldest int64
	kept := 0
	for id, cursor := range h.toRedrive(r.Context(), found) {
		if len(redriven) == filter.query.Limit {
			found.next = cursor
			break
		}
		o := h.actOnJob(r, id, "redrive?"+onlyOnce, d.serve)
		if o.status == http.StatusConflict {
			kept++
		}
		if o.movedOn() {
			continue
		}
		var got receipt
		if o.status != http.StatusCreated || json.Unmarshal(o.Bytes(), &got) != nil {
			if len(redriven) == 0 {
				return o.relay(w)
			}
			found.next = cursor
			break
		}
		redriven = append(redriven, got)
		oldest = earlier(oldest, found.createdAt(id))
	}
	done := changePage{Redriven: redriven, Kept: kept, OldestCreatedAt: oldest, pageEnd: found.end()}
	return writeJSON(w, http.StatusOK, done)
}

// createdAt returns when a job of the page or of the plan was accepted. The ID of a migrated job has no time, but such
// a job has no order key, and so is on the page.
func (s selection) createdAt(id job.ID) int64 {
	if i := slices.IndexFunc(s.jobs, func(j selected) bool { return j.id == id }); i >= 0 {
		return s.jobs[i].summary.CreatedAt
	}
	return id.Time().UnixMilli()
}

// redrivePlan lists the jobs with an order key that the latest redrive has left, oldest first. Stores list the newest first, so
// without it each request would read all later pages again.
type redrivePlan struct {
	filter jobFilter // of the request that continues the redrive
	jobs   []job.ID
}

// planRedrive collects the jobs with an order key on a page and all later ones, unless the request continues the current plan. If the
// page itself has none left, it reads no further.
func (h *handler) planRedrive(ctx context.Context, f jobFilter, page selection) (err error) {
	planned := h.redrivePlan.filter
	sameJobs := f.query == planned.query && f.conditions == planned.conditions
	if sameJobs && f.scope == planned.scope {
		return nil
	}
	h.redrivePlan = redrivePlan{}
	ids, _ := page.splitOrdered()
	if len(h.notRedriven(ctx, ids)) == 0 {
		return nil
	}
	planned = f
	planned.query.Before = cursorAt(page.jobs[0].id)
	f.params, f.query.Limit = maps.Clone(f.params), maxLimit
	f.params.Set("limit", strconv.Itoa(maxLimit))
	for !page.next.IsZero() {
		f.query.Before = page.next
		f.params.Set("cursor", cursorOf(page.next))
		if page, err = h.selectJobs(ctx, f); err != nil {
			return err
		}
		older, _ := page.splitOrdered()
		ids = append(ids, older...)
	}
	slices.Reverse(ids)
	h.redrivePlan = redrivePlan{planned, ids}
	return nil
}

// toRedrive yields the jobs of the plan, and then the page's other jobs. Each comes with the cursor for a request that stops before it.
func (h *handler) toRedrive(ctx context.Context, page selection) iter.Seq2[job.ID, job.ID] {
	return func(yield func(id, cursor job.ID) bool) {
		plan := &h.redrivePlan
		for chunk := range slices.Chunk(plan.jobs, maxLimit) {
			for _, id := range h.notRedriven(ctx, chunk) {
				if !yield(id, plan.filter.query.Before) {
					return
				}
			}
			plan.jobs = plan.jobs[len(chunk):]
		}
		*plan = redrivePlan{}
		_, others := page.splitOrdered()
		for _, id := range h.notRedriven(ctx, others) {
			if !yield(id, cursorAt(id)) {
				return
			}
		}
	}
}

// redriveFilterOf reads the filter from the query string. Without status and response_status, it selects only failed
// jobs. So does a filter with a webhook state, unless it has again, because its sender probably wants a redelivery.
func (h *handler) redriveFilterOf(r *http.Request) (jobFilter, error) {
	params, err := paramsOf(r.URL.RawQuery, append(filterParams(), "again")...)
	if err != nil {
		return jobFilter{}, err
	}
	again, err := flagParam(params, "again")
	status, sparesCompleted := job.Status(params.Get("status")), params.Has("webhook") && !again
	switch {
	case err != nil:
		return jobFilter{}, err
	case again && !params.Has("webhook"):
		return jobFilter{}, fault.New(fault.Invalid,
			"again needs webhook in a filter, because a filter never redrives a job twice, got no webhook")
	case status == job.Queued:
		return jobFilter{}, fault.New(fault.Invalid, `status must be completed or failed, because only finished jobs can be redriven, got "queued"`)
	case status == job.Completed && sparesCompleted:
		return jobFilter{}, fault.New(fault.Invalid, "again must be true to run completed jobs again by the state of "+
			"their webhooks, got webhook=%.64q without it; POST /webhooks/redrive sends only the webhooks",
			params.Get("webhook"))
	case status == "" && (sparesCompleted || !params.Has("response_status")):
		params.Set("status", string(job.Failed))
	}
	params.Del("again") // the other members get params for a list
	if !params.Has("redrivable") {
		params.Set("redrivable", "true")
	}
	return h.filterOf(params, maxLimit, fanout.Region)
}
