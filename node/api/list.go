package api

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxStorePages is how many of the store's pages one request reads in search of jobs that meet a filter's conditions.
const maxStorePages = 5

// page is one page of a job list. An empty page may still have a cursor.
type page struct {
	Jobs []summary `json:"jobs"`
	pageEnd
}

// peerPage is the page that a peer gets.
type peerPage struct {
	page
	Moving bool `json:"moving,omitzero"`
}

// pageEnd is what the pages of a list, a cancellation and a redrive have in common.
type pageEnd struct {
	NextCursor   string        `json:"next_cursor,omitempty"`
	SkippedNodes []skippedNode `json:"skipped_nodes,omitempty"`
}

// selection is one page of the jobs that match a filter, from newest to oldest.
type selection struct {
	jobs    []selected
	next    job.ID // the last job that the page covers, or zero on the last page
	skipped []skippedNode
	moving  bool // a job may have just gone to another member
}

// selected is a job of any node.
type selected struct {
	id      job.ID
	summary summary
}

func (s selection) end() pageEnd {
	end := pageEnd{SkippedNodes: s.skipped}
	if !s.next.IsZero() {
		end.NextCursor = cursorOf(s.next)
	}
	return end
}

// truncate ends the page after limit jobs.
func (s *selection) truncate(limit int) {
	if len(s.jobs) > limit {
		s.jobs, s.next = s.jobs[:limit], s.jobs[limit-1].id
	}
}

// list serves GET /jobs, which lists jobs from newest to oldest.
func (h *handler) list(w http.ResponseWriter, r *http.Request) int {
	params, err := paramsOf(r.URL.RawQuery, filterParams()...)
	if err != nil {
		return h.fail(w, r, err)
	}
	filter, err := filterOf(params, defaultLimit, scopeNode)
	if err != nil {
		return h.fail(w, r, err)
	}
	_, filter.fromPeer = cluster.HopOf(r)
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	body := page{Jobs: make([]summary, len(found.jobs)), pageEnd: found.end()}
	for i, j := range found.jobs {
		body.Jobs[i] = j.summary
	}
	return writeJSON(w, http.StatusOK, peerPage{body, found.moving && filter.fromPeer})
}

// selectJobs returns the next page of the jobs that match a filter.
func (h *handler) selectJobs(ctx context.Context, f jobFilter) (selection, error) {
	found, err := h.selectInRegion(ctx, f)
	if err != nil {
		return found, err
	}
	return h.withMovedJobs(ctx, f, found), nil
}

// selectInRegion is selectJobs without the jobs that have left the region.
func (h *handler) selectInRegion(ctx context.Context, f jobFilter) (selection, error) {
	if peers, ok := h.Cluster.(peerLister); ok && f.cluster {
		found, err := h.selectInCluster(ctx, peers, f)
		if err != nil || !found.moving {
			return found, err
		}
		// A job reaches its new node before it leaves the old one, so two searches cannot both miss it.
		again, err := h.selectInCluster(ctx, peers, f)
		found.skipped = nil
		return mergePages([]selection{again, found}, f.query.Limit), err
	}
	return h.selectLocal(ctx, f)
}

// selectLocal is selectJobs for the jobs of this node.
func (h *handler) selectLocal(ctx context.Context, f jobFilter) (found selection, _ error) {
	found.skipped = h.unrestored()
	q, pages := f.query, 1
	if f.conditions != (conditions{}) {
		q.Limit, pages = maxLimit, maxStorePages
	}
	for range pages {
		got, err := h.Jobs.List(ctx, q)
		if err != nil {
			return selection{}, err
		}
		for _, s := range got.Jobs {
			if f.match(s) {
				v := summaryOf(s)
				_, v.Progress = h.progressOf(ctx, s) // the rest stays as the filter has matched it
				found.jobs = append(found.jobs, selected{s.Job.ID, v})
			}
		}
		found.next, q.Before = got.Next, got.Next
		if got.Next.IsZero() || len(found.jobs) >= f.query.Limit {
			break
		}
	}
	found.truncate(f.query.Limit)
	found.moving = h.MovesJobs != nil && h.MovesJobs()
	return found, nil
}
