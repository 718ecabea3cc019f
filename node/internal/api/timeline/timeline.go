// Package timeline builds the response to GET /users/timeline: one user's jobs, calls and sessions in the fleet, newest
// first. A source that fails does not fail the page, which names it instead.
package timeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/usagewire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/transcripts"
	"github.com/aquifer-fleet/aquifer/node/internal/api/users"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// usageDays is how many days of usage a page has.
const usageDays = 7

// Sources returns the reports about one user in the fleet. The text of an error is for the client. The function of a
// feature that is off is nil.
type Sources struct {
	Sessions func(ctx context.Context, user string) (transcripts.SessionPage, error)
	Usage    func(ctx context.Context, user string, from, to time.Time) (usagewire.Report, error)
	Routes   func(ctx context.Context, user string) (users.Report, error)
}

// Page is one page of a timeline.
type Page struct {
	UserID     string          `json:"user_id"`
	Entries    []entry         `json:"entries"`
	Usage      []usagewire.Row `json:"usage"`
	Routes     []users.User    `json:"routes"`
	NextCursor string          `json:"next_cursor,omitempty"`
	// Missing has a sentence for each node, region or list that the page lacks.
	Missing []string `json:"missing"`
}

// entry is a job at its acceptance, or a session at its latest message.
type entry struct {
	At      int64              `json:"at"`
	Job     *fleetjobs.Summary `json:"job,omitzero"`
	Session any                `json:"session,omitzero"`
}

// reports holds what the Sources have returned.
type reports struct {
	sessions transcripts.SessionPage
	usage    usagewire.Report
	routes   users.Report

	sessionsErr, usageErr, routesErr error
}

// Filter selects a page of a timeline.
type Filter struct {
	jobs fleetjobs.Filter
	// continues is false for the first page.
	continues bool
}

// ParseFilter parses the query of a request. A job's ID starts with its time, so before becomes a cursor of the jobs.
func ParseFilter(query string) (Filter, error) {
	params, err := apiwire.ParseParams(query, "user_id", "before", "limit", "cursor")
	if err != nil {
		return Filter{}, err
	}
	if !params.Has("user_id") {
		return Filter{}, fault.New(fault.Invalid, "user_id is required")
	}
	before, err := apiwire.TimeParam(params, "before")
	if err != nil {
		return Filter{}, err
	}
	params.Del("before")
	continues := params.Get("cursor") != ""
	if before != 0 && !continues {
		end := time.UnixMilli(min(before, time.Now().Add(time.Hour).UnixMilli()))
		params.Set("cursor", fleetjobs.CursorOf(job.FirstIDAt(end)))
	}
	jobs, err := fleetjobs.ParseFilter(params, fleetjobs.DefaultLimit, fanout.Fleet)
	return Filter{jobs, continues}, err
}

// Read returns the page that a filter from ParseFilter selects.
func (s Sources) Read(ctx context.Context, jobs *fleetjobs.Service, f Filter) (Page, error) {
	q := f.jobs.StoreQuery()
	lastDay, end := time.Now(), time.Now().Add(time.Hour) // another node's clock may be ahead
	if !q.Before.IsZero() {
		lastDay, end = q.Before.Time(), q.Before.Time()
	}
	var got reports
	var asking sync.WaitGroup
	if s.Sessions != nil {
		asking.Go(func() { got.sessions, got.sessionsErr = s.Sessions(ctx, q.UserID) })
	}
	if s.Usage != nil {
		firstDay := lastDay.UTC().AddDate(0, 0, 1-usageDays)
		asking.Go(func() { got.usage, got.usageErr = s.Usage(ctx, q.UserID, firstDay, lastDay) })
	}
	if s.Routes != nil {
		asking.Go(func() { got.routes, got.routesErr = s.Routes(ctx, q.UserID) })
	}
	found, err := jobs.List(ctx, fleetjobs.Origin{}, f.jobs)
	asking.Wait()
	if err != nil {
		return Page{}, err
	}
	return Page{
		UserID: q.UserID, Entries: got.entries(found, end, f.continues), NextCursor: fleetjobs.CursorOf(found.Next),
		Usage: append([]usagewire.Row{}, got.usage.Usage...), Routes: append([]users.User{}, got.routes.Users...),
		Missing: got.missing(found),
	}, nil
}

// entries merges a page of jobs with the sessions that were last active in its time, which ends before end.
// The first page also has the sessions that began before end and have later messages.
func (r *reports) entries(found fleetjobs.Selection, end time.Time, continues bool) []entry {
	entries := []entry{}
	for _, j := range found.Jobs {
		entries = append(entries, entry{At: j.Summary.CreatedAt, Job: &j.Summary})
	}
	for _, s := range r.sessions.Sessions {
		onPage := found.Next.Time().UnixMilli() <= s.UpdatedAt
		if s.UpdatedAt >= end.UnixMilli() {
			onPage = !continues && int64(s.Epoch) < end.UnixMilli() // an epoch is the time of its start
		}
		if onPage {
			entries = append(entries, entry{At: s.UpdatedAt, Session: s})
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(b.At, a.At) })
	return entries
}

func (r *reports) missing(found fleetjobs.Selection) []string {
	missing := []string{}
	check := func(path string, err error) {
		if err != nil {
			missing = append(missing, fmt.Sprintf("GET %s has failed: %v.", path, err))
		}
	}
	check("/websocket/sessions", r.sessionsErr)
	if r.sessions.NextCursor != "" {
		missing = append(missing, fmt.Sprintf("Only %d of the user's sessions were read.", len(r.sessions.Sessions)))
	}
	check("/usage", r.usageErr)
	check("/users", r.routesErr)
	silent := slices.Concat(found.LeftOut, r.sessions.Unreachable, r.routes.MissingNodes,
		r.usage.MissingNodes, fanout.RegionNames(r.usage.MissingRegions))
	for _, n := range found.Skipped {
		silent = append(silent, n.NodeID)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(silent))) {
		missing = append(missing, "Not reached: "+name+".")
	}
	return missing
}
