package api

import (
	"context"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxStorePages is how many of the store's pages one request reads in search of jobs that meet a filter's conditions.
const maxStorePages = 5

// maxPageBytes limits the text that clients have chosen in the jobs of one page. The last job may exceed it.
const maxPageBytes = 1 << 20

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
	// LeftOut names the nodes and regions that are outside the scope. In the fleet, those are the silent
	// regions that were drained or taken over.
	LeftOut []string `json:"left_out,omitempty"`
}

// selection is one page of the jobs that match a filter, from newest to oldest.
type selection struct {
	jobs    []selected
	next    job.ID // the last job that the page covers, or zero on the last page
	skipped []skippedNode
	leftOut []string
	moving  bool // a job may have just gone to another member
}

// selected is a job of any node.
type selected struct {
	id      job.ID
	summary summary
}

func (s selection) end() pageEnd {
	end := pageEnd{SkippedNodes: s.skipped, LeftOut: s.leftOut}
	if !s.next.IsZero() {
		end.NextCursor = cursorOf(s.next)
	}
	return end
}

// truncate ends the page after limit jobs, or earlier after maxPageBytes.
func (s *selection) truncate(limit int) {
	size := 0
	for i, j := range s.jobs {
		if size += j.summary.textBytes(); size >= maxPageBytes {
			limit = min(limit, i+1)
			break
		}
	}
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
	_, fromPeer := cluster.HopOf(r)
	scope := fanout.Region
	if fromPeer { // a member asks for this node's part of its own list
		scope = fanout.Node
	}
	filter, err := h.filterOf(params, defaultLimit, scope)
	if err == nil && filter.fleetCursor.Regions != nil {
		err = fault.New(fault.Invalid, "cursor must be the next_cursor of a list, got that of a change")
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	filter.onlyHeld = fromPeer
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	body := page{Jobs: make([]summary, len(found.jobs)), pageEnd: found.end()}
	for i, j := range found.jobs {
		body.Jobs[i] = j.summary
	}
	return writeJSON(w, http.StatusOK, peerPage{body, found.moving && filter.onlyHeld})
}

// selectJobs returns the next page of the jobs that match a filter.
func (h *handler) selectJobs(ctx context.Context, f jobFilter) (selection, error) {
	if h.Cluster != nil && f.scope != fanout.Node {
		if err := h.Cluster.Ready(); err != nil {
			return selection{}, err
		}
	}
	found, err := h.selectInScope(ctx, f)
	if err == nil && f.scope != fanout.Node && (found.moving || f.scope == fanout.Fleet && h.mayMissMovingJob()) {
		// A job reaches its new node before it leaves the old one, so two searches cannot both miss it.
		var again selection
		again, err = h.selectInScope(ctx, f)
		found.skipped = nil
		found = mergePages([]selection{again, found}, f.query.Limit)
		found.leftOut = again.leftOut
	}
	if err == nil && f.scope == fanout.Region && !f.onlyHeld {
		found = h.withMovedJobs(ctx, f, found)
	}
	if !f.onlyHeld && f.scope != fanout.Fleet {
		found.leftOut = h.Peers.LeftOut(f.scope)
	}
	return found, err
}

// selectLocal is selectJobs for the jobs of this node.
func (h *handler) selectLocal(ctx context.Context, f jobFilter) (found selection, _ error) {
	found.skipped = h.unrestored()
	q, pages := f.query, 1
	if f.conditions != (conditions{}) {
		q.Limit, pages = maxLimit, maxStorePages
		q.Hints = f.hints()
	}
	for range pages {
		got, err := h.Jobs.List(ctx, q)
		if err != nil {
			return selection{}, err
		}
		for _, s := range got.Jobs {
			if f.match(s) {
				v := h.summaryOf(s)
				v.Region = h.Region
				_, v.Progress = h.progressOf(ctx, s) // the rest stays as the filter has matched it
				found.jobs = append(found.jobs, selected{s.Job.ID, v})
			}
		}
		found.next, q.Before = got.Next, got.Next
		found.truncate(f.query.Limit)
		if got.Next.IsZero() || found.next != got.Next || len(found.jobs) >= f.query.Limit {
			break
		}
	}
	found.moving = h.MovesJobs != nil && h.MovesJobs()
	return found, nil
}

// textBytes returns the size of the fields whose length a client chooses.
func (v *summary) textBytes() int {
	return len(v.UserID) + len(v.IdempotentKey) + len(v.URL) + len(v.WebhookURL) + len(v.Method) + len(v.Model)
}
