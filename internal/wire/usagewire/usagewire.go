// Package usagewire has the JSON and CSV forms of a usage report, for the node, its client and the command line.
package usagewire

import (
	"encoding/csv"
	"io"
	"math"
	"strconv"
	"strings"
)

// Report is the body of GET /usage.
type Report struct {
	Usage []Row `json:"usage"` // sorted by day, user, route and model
	// MissingNodes lists the members that have not responded. Usage has what they counted until their last contact.
	MissingNodes []string `json:"missing_nodes"`
	// MissingRegions is the same for the other regions.
	MissingRegions []string `json:"missing_regions,omitempty"`
}

// Row describes one user's calls to one model of a route on one day.
type Row struct {
	Day    string `json:"day"` // in UTC, such as 2026-01-31
	UserID string `json:"user_id"`
	Route  string `json:"route"`
	Model  string `json:"model"` // "" for calls that name none

	Calls       int64   `json:"calls"`
	Failures    int64   `json:"failures"`     // a part of Calls
	WaitSeconds float64 `json:"wait_seconds"` // of all calls together

	InputTokens  int64 `json:"input_tokens"`
	CachedTokens int64 `json:"cached_tokens"` // a part of InputTokens
	OutputTokens int64 `json:"output_tokens"`
	TotalTokens  int64 `json:"total_tokens"`
	// EstimatedCalls counts the calls whose tokens the node has estimated, because the response did not report them.
	EstimatedCalls int64 `json:"estimated_calls"`

	// Streams counts the streams that had output. FirstTokenSeconds sums their times from the request to that output.
	Streams           int64   `json:"streams"`
	FirstTokenSeconds float64 `json:"first_token_seconds"`

	// BackendSeconds sums the times that the calls' requests have spent at a backend, including those that failed.
	BackendSeconds float64 `json:"backend_seconds"`
	// BackendShare is the row's fraction of the BackendSeconds of its day and route, from 0 to 1. It is 0 in the report of one user.
	BackendShare float64 `json:"backend_share,omitzero"`
}

// Plus returns r with the counts of more added. It leaves BackendShare to SetShares.
func (r Row) Plus(more Row) Row {
	addSeconds := func(a, b float64) float64 { return math.Round((a+b)*1e6) / 1e6 }
	r.Calls += more.Calls
	r.Failures += more.Failures
	r.WaitSeconds = addSeconds(r.WaitSeconds, more.WaitSeconds)
	r.InputTokens += more.InputTokens
	r.CachedTokens += more.CachedTokens
	r.OutputTokens += more.OutputTokens
	r.TotalTokens += more.TotalTokens
	r.EstimatedCalls += more.EstimatedCalls
	r.Streams += more.Streams
	r.FirstTokenSeconds = addSeconds(r.FirstTokenSeconds, more.FirstTokenSeconds)
	r.BackendSeconds = addSeconds(r.BackendSeconds, more.BackendSeconds)
	return r
}

// SetShares sets the BackendShare of each row among the rows with its day and route.
func SetShares(rows []Row) {
	type group struct{ day, route string }
	totals := make(map[group]float64)
	for _, r := range rows {
		totals[group{r.Day, r.Route}] += r.BackendSeconds
	}
	for i, r := range rows {
		if r.BackendSeconds > 0 {
			rows[i].BackendShare = r.BackendSeconds / totals[group{r.Day, r.Route}]
		}
	}
}

// WriteCSV writes rows under a header with their JSON names.
func WriteCSV(w io.Writer, rows []Row) error {
	count := func(n int64) string { return strconv.FormatInt(n, 10) }
	seconds := func(s float64) string { return strconv.FormatFloat(s, 'f', 3, 64) }
	out := csv.NewWriter(w) // it keeps the first error
	_ = out.Write([]string{
		"day", "user_id", "route", "model", "calls", "failures", "wait_seconds",
		"input_tokens", "cached_tokens", "output_tokens", "total_tokens", "estimated_calls", "streams", "first_token_seconds",
		"backend_seconds", "backend_share",
	})
	for _, r := range rows {
		share := ""
		if r.BackendShare > 0 {
			share = strconv.FormatFloat(r.BackendShare, 'f', 4, 64)
		}
		_ = out.Write([]string{
			r.Day, asText(r.UserID), asText(r.Route), asText(r.Model), count(r.Calls), count(r.Failures), seconds(r.WaitSeconds),
			count(r.InputTokens), count(r.CachedTokens), count(r.OutputTokens), count(r.TotalTokens),
			count(r.EstimatedCalls), count(r.Streams), seconds(r.FirstTokenSeconds), seconds(r.BackendSeconds), share,
		})
	}
	out.Flush()
	return out.Error()
}

// asText keeps a spreadsheet from running a name that a client has chosen as a formula.
func asText(name string) string {
	if strings.IndexAny(name, "=+-@\t\r") == 0 {
		return "'" + name
	}
	return name
}
