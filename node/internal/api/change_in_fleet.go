package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// regionChangeTimeout is how long another region may take to change a page. The wait for a lost region ends sooner.
const regionChangeTimeout = 2 * time.Minute

// changePage is the response to a cancellation, a redrive, a redelivery or a deletion by filter, which has one of the
// four lists. An empty page may still have a cursor.
type changePage struct {
	Cancelled []string  `json:"cancelled,omitzero"`
	Redriven  []receipt `json:"redriven,omitzero"`
	Queued    []string  `json:"queued,omitzero"`
	Deleted   []string  `json:"deleted,omitzero"`
	// Kept counts the jobs that a deletion or a redrive has selected and left.
	Kept int `json:"kept,omitzero"`
	// OldestCreatedAt is when the oldest job that the page has redriven or redelivered was accepted.
	OldestCreatedAt int64 `json:"oldest_created_at,omitzero"`
	// WebhooksQueued counts the webhooks that report the cancellations.
	WebhooksQueued int `json:"webhooks_queued,omitzero"`
	pageEnd
}

func (p *changePage) add(other changePage) {
	p.Cancelled, p.Redriven = append(p.Cancelled, other.Cancelled...), append(p.Redriven, other.Redriven...)
	p.Queued, p.SkippedNodes = append(p.Queued, other.Queued...), append(p.SkippedNodes, other.SkippedNodes...)
	p.WebhooksQueued += other.WebhooksQueued
	p.Deleted = append(p.Deleted, other.Deleted...)
	p.Kept += other.Kept
	p.OldestCreatedAt = earlier(p.OldestCreatedAt, other.OldestCreatedAt)
}

// earlier returns the earlier of two times, where 0 means none.
func earlier(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// change is a request that changes the jobs of a filter.
type change struct {
	filter jobFilter
	body   []byte
	empty  changePage
	// serve changes one page in this region.
	serve func(w http.ResponseWriter, r *http.Request, f jobFilter) int
}

// fleetCursor is the position of a change with the scope Fleet.
type fleetCursor struct {
	// Regions has the cursor of each region that has further pages.
	Regions map[string]string
	// Pass counts the earlier passes. Moved is set if jobs have moved between regions during this one.
	Pass  int
	Moved bool
}

const fleetCursorPrefix = "fleet."

func (c fleetCursor) String() string {
	if len(c.Regions) == 0 {
		return ""
	}
	text, _ := json.Marshal(c, json.Deterministic(true)) // cannot fail for these types
	return fleetCursorPrefix + base64.RawURLEncoding.EncodeToString(text)
}

func parseFleetCursor(s string) (c fleetCursor, ok bool) {
	encoded, ok := strings.CutPrefix(s, fleetCursorPrefix)
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	return c, ok && err == nil && json.Unmarshal(text, &c) == nil && len(c.Regions) > 0
}

// atStart returns the same cursor for every region.
func (h *handler) atStart(cursor string) map[string]string {
	cursors := map[string]string{h.Region: cursor}
	for _, region := range h.Peers.Regions.PeerIDs() {
		cursors[region] = cursor
	}
	return cursors
}

// applyChange serves one page of a change. With the scope Fleet, each region changes a page of its own jobs, so that the requests
// between regions are few. A region that fails is reported and dropped. One that rejects its page for now keeps its cursor, and its
// rejection is the response once no other region makes progress.
func (h *handler) applyChange(w http.ResponseWriter, r *http.Request, c change) int {
	if c.filter.scope != fanout.Fleet {
		_, c.filter.onlyHeld = cluster.HopOf(r)
		return c.serve(w, r, c.filter)
	}
	cursor := c.filter.fleetCursor
	if cursor.Regions == nil {
		cursor.Regions = h.atStart(c.filter.params.Get("cursor"))
	}
	due := maps.Clone(cursor.Regions)
	if c.empty.Cancelled == nil && h.regionsShareJobs() { // two regions must not redrive their copies of a job at the same time
		first := slices.Min(slices.Collect(maps.Keys(due)))
		due = map[string]string{first: due[first]}
	}
	result := h.changeInRegions(r, c, due)
	page, waiting := c.empty, 0
	page.SkippedNodes = skippedOf(result.Missing)
	page.LeftOut = regionNames(result.Retired)
	var rejection jobOutcome
	for _, region := range slices.Sorted(maps.Keys(due)) {
		var got changePage
		switch o := result.Regions[region]; o.status {
		case 0: // it is missing
		case http.StatusOK:
			_ = json.Unmarshal(o.Bytes(), &got) // changeInRegion has checked it
		default:
			rejection, waiting = o, waiting+1
			continue
		}
		page.add(got)
		if cursor.Regions[region] = got.NextCursor; got.NextCursor == "" {
			delete(cursor.Regions, region)
		}
	}
	if waiting == len(due) {
		return rejection.relay(w)
	}
	// A job reaches its new region before it leaves the old one, so two passes cannot both miss it. Only unfinished work moves.
	cursor.Moved = cursor.Moved || h.mayMissMovingJob()
	if len(cursor.Regions) == 0 && cursor.Moved && cursor.Pass == 0 && c.empty.Cancelled != nil {
		cursor = fleetCursor{Regions: h.atStart(""), Pass: 1}
	}
	page.NextCursor = cursor.String()
	return writeJSON(w, http.StatusOK, page)
}

// changeInRegions has each of some regions change the page at its cursor. The outcome of a region that has failed is zero.
func (h *handler) changeInRegions(r *http.Request, c change, cursors map[string]string) fanout.Result[jobOutcome] {
	ask := func(ctx context.Context, region string) (o jobOutcome, err error) {
		cursor, ok := cursors[region]
		if !ok {
			return o, nil
		}
		if region != h.Region {
			return h.changeInRegion(r.WithContext(ctx), c, region, cursor)
		}
		params := maps.Clone(c.filter.params)
		params.Set("cursor", cursor)
		o.bufferedResponse = &bufferedResponse{header: make(http.Header)}
		f, err := h.filterOf(params, maxLimit, fanout.Region)
		if f.onlyHeld = true; err == nil {
			o.status = c.serve(o.bufferedResponse, r, f)
		} else {
			o.status = h.fail(o.bufferedResponse, r, err)
		}
		return o, nil
	}
	result, _ := fanout.Ask(r.Context(), h.Peers, fanout.Request[jobOutcome]{
		Scope: fanout.Fleet, Timeout: regionChangeTimeout, Results: c.filter.wantsFinished() || c.empty.Deleted != nil,
		Self: func(ctx context.Context) (jobOutcome, error) { return ask(ctx, h.Region) }, Region: ask,
	})
	result.Regions[h.Region] = result.Self
	return result
}

// changeInRegion sends the client's request to another region.
func (h *handler) changeInRegion(r *http.Request, c change, region, cursor string) (o jobOutcome, err error) {
	params := r.URL.Query()
	params.Set("scope", string(fanout.Region))
	params.Set("cursor", cursor)
	if user := c.filter.query.UserID; user != "" { // it may come from the token
		params.Set("user_id", user)
	}
	if status := c.filter.query.Status; c.empty.Redriven != nil && status != "" { // v0.13.0 has another default
		params.Set("status", string(status))
	}
	call := exchange.Call{Method: r.Method, Path: r.URL.Path + "?" + params.Encode(), Header: auth.Confinement(r), Body: c.body}
	err = exchange.Regions{Router: h.Regions}.Do(r.Context(), region, call, func(resp *http.Response) error {
		o = jobOutcome{resp.StatusCode, &bufferedResponse{header: http.Header{"Content-Type": {"application/json"}}}}
		if _, err := o.ReadFrom(io.LimitReader(resp.Body, maxPeerPageBytes)); err != nil {
			return err
		}
		var rejection errorBody
		switch err := json.Unmarshal(o.Bytes(), &rejection); {
		case o.status == http.StatusOK:
			return json.Unmarshal(o.Bytes(), new(changePage))
		case err != nil:
			return fmt.Errorf("it responded with status %d", o.status)
		case o.status != http.StatusTooManyRequests && o.status != http.StatusServiceUnavailable:
			return fmt.Errorf("%w: %s", errRejected, rejection.Error)
		}
		o.header.Set("Retry-After", cmp.Or(resp.Header.Get("Retry-After"), "1"))
		return nil
	})
	return o, err
}
