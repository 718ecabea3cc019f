package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// deletedJob is the response to DELETE /jobs/{id}.
type deletedJob struct {
	JobID   string `json:"job_id"`
	Deleted bool   `json:"deleted"`
}

// deleteJob serves DELETE /jobs/{id}. It responds with 200 only if no node can have a copy left.
func (h *handler) deleteJob(w http.ResponseWriter, r *http.Request) int {
	id, err := idOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	q := deletion{IDs: []job.ID{id}, User: caller.User(r.Context())}
	got, err := h.deleteCopies(r.Context(), q, h.regionsShareJobs())
	if err == nil && len(got.Deleted)+len(got.Kept) == 0 && h.Regions != nil {
		got, err = h.deleteCopies(r.Context(), q, true)
	}
	if err = cmp.Or(err, h.checkDeleted(r, id, got)); err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, deletedJob{id.String(), true})
}

// checkDeleted returns a fault unless a deletion has found a job, and has left no copy of it.
func (h *handler) checkDeleted(r *http.Request, id job.ID, got deletionResult) error {
	if why, kept := got.Kept[id]; kept {
		return fault.New(fault.Conflict, "%s", why)
	}
	var places []string
	for _, n := range got.Skipped {
		places = append(places, n.NodeID+" ("+n.Error+")")
	}
	if _, ok := h.orphan(r, id); ok {
		places = append(places, "Valkey (no node has adopted its copy)")
	}
	switch {
	case len(places) > 0:
		return fault.New(fault.Unavailable, "job %s may remain at %s; repeat the request", id, strings.Join(places, ", "))
	case !got.Deleted[id]:
		return cmp.Or[error](h.checkAbsent(r), fault.New(fault.NotFound, "job not found"))
	}
	return nil
}

// deleteByFilter serves DELETE /jobs, which deletes one page of the finished jobs that match a filter.
func (h *handler) deleteByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := h.guardedFilterOf(r, checkDeleteParams)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.applyChange(w, r, change{filter: filter, empty: changePage{Deleted: []string{}}, serve: h.deletePage})
}

func (h *handler) deletePage(w http.ResponseWriter, r *http.Request, filter jobFilter) int {
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	// An empty page is sent too, because only the deletion reports every node that may have finished jobs.
	q := deletion{IDs: found.ids(), User: filter.query.UserID}
	q.AllKeptKeys = filter.selectsKeptKeys() && found.next.IsZero() // on the last page, after all jobs that could leave one
	got, err := h.deleteCopies(r.Context(), q, h.regionsShareJobs())
	if err == nil && len(got.Skipped) > 0 && len(got.Deleted) > 0 {
		err = h.omitListed(r.Context(), filter, got.Deleted)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	page := changePage{Deleted: []string{}, Kept: len(got.Kept), pageEnd: found.end()}
	for _, j := range found.jobs {
		if _, kept := got.Kept[j.id]; got.Deleted[j.id] && !kept {
			page.Deleted = append(page.Deleted, j.summary.JobID)
		}
	}
	page.SkippedNodes = h.withAbsentHolders(slices.Concat(page.SkippedNodes, got.Skipped))
	return writeJSON(w, http.StatusOK, page)
}

// withAbsentHolders adds the nodes whose copies in Valkey no filter finds, and returns each node once.
func (h *handler) withAbsentHolders(skipped []skippedNode) []skippedNode {
	if h.AbsentHolders != nil {
		for _, id := range h.AbsentHolders() {
			skipped = append(skipped, skippedNode{id, "it is away, and its jobs in Valkey have not been taken over", true})
		}
	}
	slices.SortStableFunc(skipped, func(a, b skippedNode) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return slices.CompactFunc(skipped, func(a, b skippedNode) bool { return a.NodeID == b.NodeID })
}

// omitListed removes the jobs that a filter still selects, because a peer has listed its copy but not deleted it.
func (h *handler) omitListed(ctx context.Context, filter jobFilter, deleted map[job.ID]bool) error {
	left, err := h.selectJobs(ctx, filter)
	for _, j := range left.jobs {
		delete(deleted, j.id)
	}
	return err
}

func (s selection) ids() (ids []job.ID) {
	for _, j := range s.jobs {
		ids = append(ids, j.id)
	}
	return ids
}

// checkDeleteParams rejects a filter that selects nothing to delete, or that selects everything without saying so.
func checkDeleteParams(params url.Values) error {
	switch {
	case params.Get("status") == string(job.Queued):
		return fault.New(fault.Invalid,
			`status must be completed, failed or absent, because only finished jobs can be deleted, got "queued"`)
	case dropsWebhooks(params):
		return fault.New(fault.Invalid,
			`webhook must not be "pending", because such a job stays until POST /jobs/cancel has dropped its webhook`)
	}
	return checkNarrows(params, "a deletion", "delete every finished job", "status", "reason", "webhook")
}
