package fleetjobs

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// regionChangeTimeout is how long another region may take to change a page. The wait for a lost region ends sooner.
const regionChangeTimeout = 2 * time.Minute

// ChangePage is the outcome of a cancellation, a redrive, a redelivery or a deletion by filter, which has one of the
// four lists. An empty page may still have a cursor.
type ChangePage struct {
	Cancelled []string  `json:"cancelled,omitzero"`
	Redriven  []Receipt `json:"redriven,omitzero"`
	Queued    []string  `json:"queued,omitzero"`
	Deleted   []string  `json:"deleted,omitzero"`
	// Kept counts the jobs that a deletion or a redrive has selected and left.
	Kept int `json:"kept,omitzero"`
	// OldestCreatedAt is when the oldest job that the page has redriven or redelivered was accepted.
	OldestCreatedAt int64 `json:"oldest_created_at,omitzero"`
	// WebhooksQueued counts the webhooks that report the cancellations.
	WebhooksQueued int `json:"webhooks_queued,omitzero"`
	// OperationID is set if the change is stored for absent nodes. MayStillRun is set if it has missed a node, unless it
	// is stored and that node is known to be stopped.
	OperationID string `json:"operation_id,omitzero"`
	MayStillRun bool   `json:"may_still_run,omitzero"`
	PageEnd
}

func (p *ChangePage) add(other ChangePage) {
	p.Cancelled = append(p.Cancelled, other.Cancelled...)
	p.Redriven = append(p.Redriven, other.Redriven...)
	p.Queued = append(p.Queued, other.Queued...)
	p.Deleted = append(p.Deleted, other.Deleted...)
	p.SkippedNodes = append(p.SkippedNodes, other.SkippedNodes...)
	p.WebhooksQueued += other.WebhooksQueued
	p.Kept += other.Kept
	p.OldestCreatedAt = earlier(p.OldestCreatedAt, other.OldestCreatedAt)
}

// earlier returns the earlier of two times, where 0 means none.
func earlier(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// movedOn reports whether a job has expired or changed its status since a filter selected it.
func movedOn(err error) bool { return is(err, fault.NotFound) || is(err, fault.Conflict) }

// change is a request that changes the jobs of a filter.
type change struct {
	from   Origin
	filter Filter
	empty  ChangePage
	// serve changes one page in this region. method, path and body make another region do so.
	serve        func(ctx context.Context, from Origin, f Filter) (ChangePage, error)
	method, path string
	body         []byte
}

// cancels reports whether the change is about unfinished work. Only that moves, and only finished jobs have copies.
func (c change) cancels() bool { return c.empty.Cancelled != nil }

// regionOutcome is a region's page, or the reason why it has rejected the page for now. It is zero for an absent one.
type regionOutcome struct {
	page      ChangePage
	rejection error
}

// apply serves one page of a change.
func (s *Service) apply(ctx context.Context, c change) (_ ChangePage, err error) {
	c.filter, err = s.withinReach(c.filter)
	switch {
	case err != nil:
		return ChangePage{}, err
	case c.filter.Scope == fanout.Fleet:
		return s.applyInFleet(ctx, c)
	}
	c.filter.onlyHeld = c.from.Peer
	return c.serve(ctx, c.from, c.filter)
}

// applyInFleet has each region change a page of its own jobs, so that the requests between regions are few. A region
// that fails is reported and dropped. One that rejects its page for now keeps its cursor, and its rejection is the
// error once no other region makes progress.
func (s *Service) applyInFleet(ctx context.Context, c change) (ChangePage, error) {
	cursor := c.filter.fleetCursor
	if cursor.Regions == nil {
		cursor.Regions = s.atStart(c.filter.params.Get("cursor"))
	}
	due := cursor.Regions
	if !c.cancels() && s.regionsShareJobs() { // two regions must not redrive their copies of a job at the same time
		first := slices.Min(slices.Collect(maps.Keys(due)))
		due = map[string]string{first: due[first]}
	}
	cursor.Regions = maps.Clone(cursor.Regions)
	result := s.applyInRegions(ctx, c, due)
	page := c.empty
	page.SkippedNodes = skippedOf(result.Missing)
	page.LeftOut = fanout.RegionNames(result.Retired)
	var rejections []error
	for _, region := range slices.Sorted(maps.Keys(due)) {
		o := result.Regions[region]
		switch {
		case o.rejection != nil:
			rejections = append(rejections, o.rejection)
			continue
		case o.page.NextCursor == "":
			delete(cursor.Regions, region)
		default:
			cursor.Regions[region] = o.page.NextCursor
		}
		page.add(o.page)
	}
	if len(rejections) == len(due) {
		return ChangePage{}, rejections[len(due)-1]
	}
	cursor.Moved = cursor.Moved || s.movesBetweenRegions()
	if len(cursor.Regions) == 0 && cursor.Moved && cursor.Pass == 0 && c.cancels() {
		cursor = fleetCursor{Regions: s.atStart(""), Pass: 1} // two passes cannot both miss a job that moves
	}
	page.NextCursor = cursor.String()
	return page, nil
}

// atStart returns the same cursor for every region.
func (s *Service) atStart(cursor string) map[string]string {
	cursors := map[string]string{s.cfg.Region: cursor}
	for _, region := range s.cfg.Peers.Regions.PeerIDs() {
		cursors[region] = cursor
	}
	return cursors
}

// applyInRegions has each of some regions change the page at its cursor.
func (s *Service) applyInRegions(
	ctx context.Context, c change, cursors map[string]string,
) fanout.Result[regionOutcome] {
	ask := func(ctx context.Context, region string) (regionOutcome, error) {
		cursor, ok := cursors[region]
		switch {
		case !ok:
			return regionOutcome{}, nil
		case region == s.cfg.Region:
			page, err := c.applyHere(ctx, cursor)
			return regionOutcome{page, err}, nil
		}
		return s.applyInRegion(ctx, c, region, cursor)
	}
	result, _ := fanout.Ask(ctx, s.cfg.Peers, fanout.Request[regionOutcome]{
		Scope: fanout.Fleet, Timeout: regionChangeTimeout, Results: c.filter.wantsFinished() || c.empty.Deleted != nil,
		Self: func(ctx context.Context) (regionOutcome, error) { return ask(ctx, s.cfg.Region) }, Region: ask,
	})
	result.Regions[s.cfg.Region] = result.Self
	return result
}

// applyHere changes this region's part of a page of the fleet.
func (c change) applyHere(ctx context.Context, cursor string) (ChangePage, error) {
	before, err := parseCursor(cursor)
	if err != nil {
		return ChangePage{}, err
	}
	f := c.filter.at(before, c.filter.query.Limit)
	f.Scope, f.onlyHeld = fanout.Region, true
	return c.serve(ctx, c.from, f)
}

// applyInRegion sends the client's request to another region.
func (s *Service) applyInRegion(ctx context.Context, c change, region, cursor string) (o regionOutcome, err error) {
	params := maps.Clone(c.filter.sent)
	params.Set("scope", string(fanout.Region))
	params.Set("cursor", cursor)
	if user := c.filter.query.UserID; user != "" { // it may come from the token
		params.Set("user_id", user)
	}
	if status := c.filter.query.Status; c.empty.Redriven != nil && status != "" { // v0.13.0 has another default
		params.Set("status", string(status))
	}
	call := exchange.Call{Method: c.method, Path: c.path + "?" + params.Encode(), Header: c.from.Confinement, Body: c.body}
	err = s.otherRegions().Do(ctx, region, call, func(resp *http.Response) (err error) {
		o, err = readRegionOutcome(resp)
		return err
	})
	return o, err
}

func readRegionOutcome(resp *http.Response) (o regionOutcome, _ error) {
	body, err := io.ReadAll(io.LimitReader(resp.Body, fanout.MaxResponseBytes))
	if err != nil {
		return o, err
	}
	if resp.StatusCode == http.StatusOK {
		err = json.Unmarshal(body, &o.page)
		return o, err
	}
	var rejection errorBody
	err = json.Unmarshal(body, &rejection)
	switch {
	case err != nil:
		return o, fmt.Errorf("it responded with status %d", resp.StatusCode)
	case resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusServiceUnavailable:
		return o, fmt.Errorf("%w: %s", fanout.ErrRejected, rejection.Error)
	}
	o.rejection = retryLater(resp.StatusCode, resp.Header, body).err()
	return o, nil
}
