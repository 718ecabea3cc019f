package traffic

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
)

// A merged report has shownRows rows of each dimension, and a history of chartedKinds kinds.
const shownRows, chartedKinds = 10, 5

// minorShare is the share of the demand below which a merged report omits a user or a network, such as each address of a crawler.
const minorShare = 0.01

func rowsOf(r *trafficwire.Route) [dimensions]*[]trafficwire.Row {
	return [...]*[]trafficwire.Row{byKind: &r.Kinds, byUser: &r.Users, byAgent: &r.Agents, byNetwork: &r.Networks}
}

// Report returns the counts of this node, for Merge. The caller adds the route's name and present state.
func (r *Recorder) Report(now time.Time) (report trafficwire.Route) {
	r.mu.Lock()
	recent := slices.Clone(r.recent(intervals*intervalTime, now))
	for dimension := 0; dimension < dimensions && len(recent) > 0; dimension++ {
		recent[len(recent)-1].rows[dimension] = r.tables[dimension].top(keptRows)
	}
	if since := r.overload.since; !since.IsZero() {
		report.OverloadedSince = since.UnixMilli()
	}
	failureStatus := r.failureStatus
	r.mu.Unlock()

	rows := rowsOf(&report)
	for i := range recent {
		in := &recent[i]
		if report.Total.Add(&in.all); now.Sub(in.start) <= time.Minute {
			report.LastMinute.Add(&in.all)
			report.Visits.Add(&in.visits)
		}
		for dimension := range rows {
			*rows[dimension] = append(*rows[dimension], in.rows[dimension]...)
		}
		report.History = append(report.History, in.wire())
	}
	if unsuccessful(&report.Total) > 0 {
		report.FailureStatus = failureStatus
	}
	report.FailingUsers, report.ServedUsers = countUsers(recent, now)
	trim(&report, keptRows, 2*chartedKinds)
	for i := range report.Networks {
		report.Networks[i].Name = networkName(report.Networks[i].Name)
	}
	return report
}

// Brief shortens a node's reports to what the fleet's health needs.
func Brief(reports []trafficwire.Route) []trafficwire.Route {
	for i := range reports {
		r := &reports[i]
		r.Recent, r.History = recentCounts(r), nil
		trim(r, shownRows, 0)
	}
	return reports
}

func (in *interval) wire() trafficwire.Interval {
	w := trafficwire.Interval{Time: in.start.UnixMilli(), Counts: in.all, Visits: in.visits, Kinds: map[string]float64{}}
	for _, row := range in.rows[byKind] {
		w.Kinds[row.Name] = row.BackendSeconds
	}
	return w
}

// trim leaves the top rows of each dimension, and the top kinds in the history.
func trim(r *trafficwire.Route, rows, kinds int) {
	for _, list := range rowsOf(r) {
		*list = append([]trafficwire.Row{}, topRows(*list, rows)...)
	}
	charted := r.Kinds[:min(len(r.Kinds), kinds)]
	for i := range r.History {
		maps.DeleteFunc(r.History[i].Kinds, func(name string, _ float64) bool {
			return !slices.ContainsFunc(charted, func(row trafficwire.Row) bool { return row.Name == name })
		})
	}
}

// Merge sums the reports that nodes have made of their routes, and describes each route. The result is sorted by name.
func Merge(reports []trafficwire.Route) []trafficwire.Route {
	slices.SortStableFunc(reports, func(a, b trafficwire.Route) int { // the busiest node's limit counts
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(b.LastMinute.Demand(), a.LastMinute.Demand()))
	})
	merged := []trafficwire.Route{}
	for i := range reports {
		if n := len(merged); n == 0 || merged[n-1].Name != reports[i].Name {
			merged = append(merged, trafficwire.Route{Name: reports[i].Name, Limit: reports[i].Limit, History: []trafficwire.Interval{}})
		}
		add(&merged[len(merged)-1], &reports[i])
	}
	for i := range merged {
		r := &merged[i]
		trim(r, shownRows, chartedKinds)
		r.Failing = isFailing(r)
		r.Summary = summary(r)
		isMinor := func(row trafficwire.Row) bool { return row.Demand() < minorShare*r.Total.Demand() }
		r.Users, r.Networks = slices.DeleteFunc(r.Users, isMinor), slices.DeleteFunc(r.Networks, isMinor)
	}
	return merged
}

func add(sum, r *trafficwire.Route) {
	sum.OverloadedSince = cmp.Or(min(sum.OverloadedSince, r.OverloadedSince), sum.OverloadedSince, r.OverloadedSince)
	sum.Down = sum.Down || r.Down
	recent := r.Recent
	if len(r.History) > 0 {
		recent = recentCounts(r)
	}
	if unsuccessful(&recent) > unsuccessful(&sum.Recent) {
		sum.FailureStatus = r.FailureStatus
	}
	sum.Recent.Add(&recent)
	sum.FailingUsers += r.FailingUsers
	sum.ServedUsers += r.ServedUsers
	sum.Waiting += r.Waiting
	sum.InFlight += r.InFlight
	sum.ResumedAnswers += r.ResumedAnswers
	sum.LostAnswers += r.LostAnswers
	sum.LastMinute.Add(&r.LastMinute)
	sum.Visits.Add(&r.Visits)
	sum.Total.Add(&r.Total)
	for dimension, rows := range rowsOf(sum) {
		*rows = append(*rows, *rowsOf(r)[dimension]...)
	}
	for i := range r.History {
		in := &r.History[i]
		at, found := slices.BinarySearchFunc(sum.History, in.Time, func(in trafficwire.Interval, t int64) int { return cmp.Compare(in.Time, t) })
		if !found {
			sum.History = slices.Insert(sum.History, at, trafficwire.Interval{Time: in.Time, Kinds: map[string]float64{}})
		}
		to := &sum.History[at]
		to.Add(&in.Counts)
		to.Visits.Add(&in.Visits)
		for name, seconds := range in.Kinds {
			to.Kinds[name] += seconds
		}
	}
}
