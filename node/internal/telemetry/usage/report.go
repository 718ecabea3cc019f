package usage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/usagewire"
)

const (
	defaultDays = 30
	// refreshTimeout is how long a report waits for a peer, whose rows it has anyway except for the latest.
	refreshTimeout = 2 * time.Second
	// maxReportRows bounds the memory of a report to about 40 MB. The rows of several days always fit.
	maxReportRows = 100_000
)

var errTooLong = fmt.Errorf("a report has at most %d rows", maxReportRows)

// Reporter serves GET /usage.
type Reporter struct {
	Ledger  *Ledger
	Syncer  *Syncer // nil without a cluster
	Regions *Syncer // nil without regions
}

// ServeHTTP implements http.Handler.
func (h *Reporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	now := time.Now()
	q, err := parseQuery(r.URL.RawQuery, now)
	if err != nil {
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	}
	report, err := h.report(r.Context(), q, now)
	switch {
	case errors.Is(err, errTooLong):
		httpjson.Error(w, http.StatusBadRequest, err.Error())
		return
	case err != nil:
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	if q.filter.User == "" { // the report of one user reveals nothing about the others
		usagewire.SetShares(report.Usage)
	}
	if !q.csv {
		httpjson.Write(w, http.StatusOK, report)
		return
	}
	w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	_ = usagewire.WriteCSV(w, report.Usage) // the client has gone
}

// ReportOn returns one user's usage on the days of from to to.
func (h *Reporter) ReportOn(ctx context.Context, user string, from, to time.Time) (usagewire.Report, error) {
	now := time.Now()
	return h.report(ctx, query{from: DayOf(from), to: min(DayOf(to), DayOf(now)), filter: Key{User: user}}, now)
}

func (h *Reporter) report(ctx context.Context, q query, now time.Time) (report usagewire.Report, err error) {
	q.from = max(q.from, h.Ledger.firstKept(now))
	report.MissingNodes, report.MissingRegions = h.refresh(ctx, q.from)
	report.Usage, err = h.rows(ctx, q, ownKey)
	if errors.Is(err, errTooLong) {
		report.Usage, err = h.rows(ctx, q, withoutAddress)
	}
	switch {
	case errors.Is(err, errTooLong):
		return usagewire.Report{}, err
	case err != nil:
		return usagewire.Report{}, fmt.Errorf("usage cannot be read now: %w", err)
	}
	return report, nil
}

// rows returns the rows of a report, added up under the keys that keyOf returns.
func (h *Reporter) rows(ctx context.Context, q query, keyOf func(*row) Key) ([]usagewire.Row, error) {
	rows := []usagewire.Row{}
	for day := q.from; day <= q.to; day++ {
		totals, err := h.Ledger.totalsBy(ctx, day, q.filter, keyOf)
		if err != nil {
			return nil, err
		}
		if len(rows)+len(totals) > maxReportRows {
			return nil, fmt.Errorf("%w, so to must be %s or earlier, got %s", errTooLong, day-1, q.to)
		}
		for _, t := range totals {
			rows = append(rows, wireRow(day, t))
		}
	}
	return rows, nil
}

// refresh gets the latest rows, and returns the members and the regions that have not responded.
func (h *Reporter) refresh(ctx context.Context, from Day) (members, regions []string) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	var asking sync.WaitGroup
	asking.Go(func() { regions = h.Regions.Refresh(ctx, from) })
	members = append([]string{}, h.Syncer.Refresh(ctx, from)...)
	asking.Wait()
	return members, regions
}

func wireRow(day Day, t Total) usagewire.Row {
	return usagewire.Row{
		Day: day.String(), UserID: t.User, Route: t.Route, Model: t.Model,
		Calls: t.Calls, Failures: t.Failures, WaitSeconds: float64(t.WaitMS) / 1000,
		InputTokens: t.InputTokens, CachedTokens: t.CachedTokens, OutputTokens: t.OutputTokens, TotalTokens: t.Tokens(),
		EstimatedCalls: t.Estimated, Streams: t.Streams, FirstTokenSeconds: float64(t.FirstTokenMS) / 1000,
		BackendSeconds: float64(t.BackendUS) / 1e6,
	}
}

// query holds the parameters of GET /usage.
type query struct {
	from, to Day
	filter   Key
	csv      bool
}

func parseQuery(raw string, now time.Time) (q query, _ error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return q, fmt.Errorf("the query string must be well-formed: %w", err)
	}
	known := []string{"from", "to", "user_id", "route", "model", "format"}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		switch values := params[name]; {
		case !slices.Contains(known, name):
			return q, fmt.Errorf("a parameter must be one of %v, got %q", known, name)
		case len(values) > 1:
			return q, fmt.Errorf("%s must appear only once, got %q", name, values)
		case name == "format" && values[0] != "json" && values[0] != "csv":
			return q, fmt.Errorf("format must be json or csv, got %q", values[0])
		}
	}
	today := DayOf(now)
	if q.to, err = dayParam(params, "to", today, today); err != nil {
		return q, err
	}
	if q.from, err = dayParam(params, "from", q.to-defaultDays+1, today); err != nil {
		return q, err
	}
	if params.Get("to") != "" && q.from > q.to {
		return q, fmt.Errorf("from must not be after to, got %s and %s", q.from, q.to)
	}
	q.to = min(q.to, today)
	q.filter = Key{User: params.Get("user_id"), Route: params.Get("route"), Model: params.Get("model")}
	q.csv = params.Get("format") == "csv"
	return q, nil
}

func dayParam(params url.Values, name string, fallback, today Day) (Day, error) {
	text := params.Get(name)
	switch text {
	case "":
		return fallback, nil
	case "today":
		return today, nil
	}
	day, err := ParseDay(text)
	if err != nil {
		return 0, fmt.Errorf("%s must be today or a date such as %s, got %q", name, today, text)
	}
	return day, nil
}
