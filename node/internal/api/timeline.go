package api

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// timelineDays is how many days of usage a page of a timeline has.
const timelineDays = 7

// timeline is the response to GET /users/timeline.
type timeline struct {
	UserID     string           `json:"user_id"`
	Entries    []timelineEntry  `json:"entries"`
	Usage      []jsontext.Value `json:"usage"`
	Routes     []jsontext.Value `json:"routes"`
	NextCursor string           `json:"next_cursor,omitempty"`
	// Missing has a sentence for each node, region or list that the page lacks.
	Missing []string `json:"missing"`
}

// timelineEntry is a job at its acceptance, or a session at its latest message.
type timelineEntry struct {
	At      int64              `json:"at"`
	Job     *fleetjobs.Summary `json:"job,omitzero"`
	Session jsontext.Value     `json:"session,omitzero"`
}

// userReport has the fields of GET /websocket/sessions, GET /usage and GET /users that a timeline takes.
type userReport struct {
	Sessions       []jsontext.Value `json:"sessions"`
	Usage          []jsontext.Value `json:"usage"`
	Users          []jsontext.Value `json:"users"`
	NextCursor     string           `json:"next_cursor"`
	Unreachable    []string         `json:"unreachable"`
	MissingNodes   []string         `json:"missing_nodes"`
	MissingRegions []string         `json:"missing_regions"`
	Error          string           `json:"error"`
}

func (h *handler) timelineRoute() mux.Route {
	route := h.forUsers("GET /users/timeline", mux.UserParam, h.timeline)
	route.Access = mux.Admin // as for the list of sessions
	return route
}

// timeline serves GET /users/timeline: one user's jobs, calls and sessions in the fleet, newest first.
func (h *handler) timeline(w http.ResponseWriter, r *http.Request) int {
	filter, err := timelineFilterOf(r)
	if err != nil {
		return h.fail(w, r, err)
	}
	user, end := filter.StoreQuery().UserID, time.Now().Add(time.Hour) // another node's clock may be ahead
	lastDay := time.Now().UTC()
	if before := filter.StoreQuery().Before; !before.IsZero() {
		end = before.Time()
		lastDay = end.UTC()
	}
	days := url.Values{
		"from": {lastDay.AddDate(0, 0, 1-timelineDays).Format(time.DateOnly)}, "to": {lastDay.Format(time.DateOnly)},
	}
	var sessions, usage, routes userReport
	var asking sync.WaitGroup
	asking.Go(func() {
		params := url.Values{"scope": {"fleet"}, "limit": {strconv.Itoa(fleetjobs.MaxLimit)}}
		sessions = h.reportOn(r, user, "/websocket/sessions", params)
	})
	asking.Go(func() { usage = h.reportOn(r, user, "/usage", days) })
	asking.Go(func() { routes = h.reportOn(r, user, "/users", url.Values{"scope": {"fleet"}}) })
	found, err := h.jobs.List(r.Context(), fleetjobs.Origin{}, filter)
	asking.Wait()
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, timeline{
		UserID: user, Entries: timelineEntries(found, sessions.Sessions, end), NextCursor: fleetjobs.CursorOf(found.Next),
		Usage: append([]jsontext.Value{}, usage.Usage...), Routes: append([]jsontext.Value{}, routes.Users...),
		Missing: missingOf(found, sessions, usage, routes),
	})
}

// timelineFilterOf returns the filter of a timeline's jobs. A job's ID starts with its time, so before is a cursor.
func timelineFilterOf(r *http.Request) (fleetjobs.Filter, error) {
	params, err := apiwire.ParseParams(r.URL.RawQuery, "user_id", "before", "limit", "cursor")
	if err != nil {
		return fleetjobs.Filter{}, err
	}
	if !params.Has("user_id") {
		return fleetjobs.Filter{}, fault.New(fault.Invalid, "user_id is required")
	}
	before, err := apiwire.TimeParam(params, "before")
	if err != nil {
		return fleetjobs.Filter{}, err
	}
	params.Del("before")
	if before != 0 && params.Get("cursor") == "" {
		end := time.UnixMilli(min(before, time.Now().Add(time.Hour).UnixMilli()))
		params.Set("cursor", fleetjobs.CursorOf(fleetjobs.FirstIDAt(end)))
	}
	return fleetjobs.ParseFilter(params, fleetjobs.DefaultLimit, fanout.Fleet)
}

// recordedResponse is a bufferedResponse that keeps its status.
type recordedResponse struct {
	bufferedResponse
	status int
}

func (r *recordedResponse) WriteHeader(status int) { r.status = status }

// reportOn gets one of this node's own reports for a user. A feature that is off has an empty report.
func (h *handler) reportOn(r *http.Request, user, path string, params url.Values) (report userReport) {
	params.Set("user_id", user)
	get, got := withPath(r, path), &recordedResponse{header: make(http.Header)}
	get.URL.RawQuery = params.Encode()
	get.Header = make(http.Header)
	h.Self.ServeHTTP(got, get)
	if got.status == http.StatusNotFound {
		return userReport{}
	}
	if err := json.Unmarshal(got.Bytes(), &report); err != nil || report.Error != "" {
		return userReport{Error: fmt.Sprintf("GET %s has failed: %s.", path, cmp.Or(report.Error, "no valid response"))}
	}
	return report
}

// timelineEntries merges a page of jobs with the sessions that were last active in its time, which ends before end.
func timelineEntries(found fleetjobs.Selection, sessions []jsontext.Value, end time.Time) []timelineEntry {
	entries := []timelineEntry{}
	for _, j := range found.Jobs {
		entries = append(entries, timelineEntry{At: j.Summary.CreatedAt, Job: &j.Summary})
	}
	for _, text := range sessions {
		var s struct {
			At int64 `json:"updated_at"`
		}
		if json.Unmarshal(text, &s) == nil && s.At < end.UnixMilli() && s.At >= found.Next.Time().UnixMilli() {
			entries = append(entries, timelineEntry{At: s.At, Session: text})
		}
	}
	slices.SortStableFunc(entries, func(a, b timelineEntry) int { return cmp.Compare(b.At, a.At) })
	return entries
}

func missingOf(found fleetjobs.Selection, reports ...userReport) []string {
	missing := []string{}
	silent := slices.Clone(found.LeftOut)
	for _, n := range found.Skipped {
		silent = append(silent, n.NodeID)
	}
	for _, report := range reports {
		silent = slices.Concat(silent, report.Unreachable, report.MissingNodes, fanout.RegionNames(report.MissingRegions))
		if report.Error != "" {
			missing = append(missing, report.Error)
		}
		if report.NextCursor != "" {
			missing = append(missing, fmt.Sprintf("Only %d of the user's sessions were read.", len(report.Sessions)))
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(silent))) {
		missing = append(missing, "Not reached: "+name+".")
	}
	return missing
}
