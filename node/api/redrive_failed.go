package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// redrivePage is the response to POST /jobs/redrive. An empty page may still have a cursor.
type redrivePage struct {
	Redriven   []receipt `json:"redriven"`
	NextCursor string    `json:"next_cursor,omitempty"`
}

// redriveFilter selects the failed jobs to redrive.
type redriveFilter struct {
	store.Query
	reason       string // a prefix of the failure reason
	since, until int64  // bounds of the time of the failure, in Unix ms; 0 for none
}

// redriveFailed serves POST /jobs/redrive, which redrives one page of this node's failed jobs, from newest to oldest.
func (h *handler) redriveFailed(w http.ResponseWriter, r *http.Request) int {
	filter, err := redriveFilterOf(r)
	if err == nil {
		err = h.drainingFault()
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	select {
	case h.redriving <- struct{}{}:
		defer func() { <-h.redriving }()
	case <-r.Context().Done():
		return statusClientClosed
	}
	page, err := h.redrivePage(r.Context(), filter)
	if err != nil && len(page.Redriven) == 0 {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, page)
}

// redrivePage stops at the first job that the node rejects. The cursor of the page then leads to that job.
func (h *handler) redrivePage(ctx context.Context, filter redriveFilter) (redrivePage, error) {
	page := redrivePage{Redriven: []receipt{}}
	found, err := h.Jobs.List(ctx, filter.Query)
	if err != nil {
		return page, err
	}
	selected := slices.DeleteFunc(found.Jobs, func(s job.Snapshot) bool { return !filter.matches(s) })
	redriven := h.redrivenByPeers(ctx, selected)
	for _, s := range selected {
		if redriven[s.Job.ID.String()] {
			continue
		}
		got, err := h.Intake.Redrive(ctx, s.Job.ID)
		if fault.Is(err, fault.NotFound) { // the job has just expired
			continue
		}
		if err != nil {
			return page, err
		}
		page.Redriven = append(page.Redriven, receipt{JobID: got.ID.String(), Status: got.Status, RedriveOf: s.Job.ID.String()})
		page.NextCursor = cursorOf(s.Job.ID)
	}
	if page.NextCursor = ""; !found.Next.IsZero() {
		page.NextCursor = cursorOf(found.Next)
	}
	return page, nil
}

// matches applies the part of the filter that the store does not. A cancelled job matches only if the filter names its reason.
func (f redriveFilter) matches(s job.Snapshot) bool {
	st := s.State
	return st.RedrivenAs.IsZero() && !s.Job.Voided(st) && s.Job.Request.Withheld == nil &&
		strings.HasPrefix(st.Reason, f.reason) && (f.reason != "" || !st.Cancelled()) &&
		st.EndedAt >= f.since && (f.until == 0 || st.EndedAt < f.until)
}

// redriveFilterOf reads the filter from the query string. A body is rejected, because ignoring a filter in the body would redrive
// every failed job.
func redriveFilterOf(r *http.Request) (f redriveFilter, err error) {
	if n, _ := io.ReadFull(r.Body, make([]byte, 1)); n > 0 {
		return f, fault.New(fault.Invalid, "the filter must be in the query string, such as ?user_id=alice, and the body must be empty")
	}
	params, err := paramsOf(r.URL.RawQuery, "user_id", "target", "reason", "since", "until", "limit", "cursor")
	if err != nil {
		return f, err
	}
	if f.Query, err = queryFrom(params, maxLimit); err != nil {
		return f, err
	}
	f.Status, f.reason = job.Failed, params.Get("reason")
	if f.since, err = timeParam(params, "since"); err != nil {
		return f, err
	}
	f.until, err = timeParam(params, "until")
	return f, err
}

// minUnixMS separates Unix milliseconds from Unix seconds. It is in 1973 as the former and in the year 5138 as the latter.
const minUnixMS = 100_000_000_000

// timeParam returns a parameter in Unix ms, or 0 if the parameter is absent.
func timeParam(params url.Values, name string) (int64, error) {
	if !params.Has(name) {
		return 0, nil
	}
	ms, err := strconv.ParseInt(params.Get(name), 10, 64)
	if err != nil || ms < minUnixMS {
		return 0, fault.New(fault.Invalid, "%s must be a Unix time in milliseconds, got %q", name, params.Get(name))
	}
	return ms, nil
}
