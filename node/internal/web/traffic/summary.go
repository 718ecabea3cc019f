package traffic

import (
	"fmt"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/useragent"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

// summary describes the state of a route in a few sentences.
func summary(r *trafficwire.Route) string {
	minute := &r.LastMinute
	if r.Down {
		return fmt.Sprintf("%s is down: no backend works. The last minute had %s.", r.Name, plural(minute.Requests, "request"))
	}
	if IsFault(r) || (r.Failing && r.OverloadedSince == 0) { // an overload has a few timeouts
		return fmt.Sprintf("%s is failing: %s %s", r.Name, DescribeFailure(r), describeRequests(minute))
	}
	if r.OverloadedSince == 0 {
		text := fmt.Sprintf("%s %s. %s", r.Name, describeState(r, time.Now()), describeRequests(minute))
		if isSlow(minute) {
			text += fmt.Sprintf(" The backend took %.2f s on average, and up to %.1f s.", minute.MeanCost(), minute.SlowestSeconds)
		}
		return text
	}
	sentences := []string{r.Name + " is overloaded:", describeLoad(r), describeLimit(r.Limit), describeRequests(minute)}
	if v := &r.Visits; v.Requests > 0 {
		sentences = append(sentences, fmt.Sprintf("Browsers asked for %s: %s.", plural(v.Requests, "page"), describeOutcomes(v)))
		if cost := v.MeanCost(); cost >= longWait.Seconds() { // a short wait alone would suggest that visitors fare well
			sentences = append(sentences, fmt.Sprintf("The backend took another %.1f s for such a page.", cost))
		}
	}
	return strings.Join(sentences, " ") + describeCauses(r)
}

// DescribeOverload returns the cause and the remedy of a route's overload. With clients, it names the top one.
func DescribeOverload(r *trafficwire.Route, clients bool) string {
	text := describeLoad(r) + " " + describeLimit(r.Limit)
	if clients {
		text += describeCauses(r)
	}
	switch l := r.Limit; {
	case l.Throttled || l.Name == waitreason.LimitQuota:
		return text + " Ask the backend's operator for a higher rate limit, or add a backend."
	case l.Name == waitreason.LimitConcurrency && (l.Reason != "" || l.MaxConcurrent == 0):
		return text + " Add capacity to the backend, or send it less."
	}
	return text + " Raise the limit if the backend can take more, or send it less."
}

func describeLoad(r *trafficwire.Route) string {
	minute := &r.LastMinute
	factor := minute.Demand() / minute.BackendSeconds
	switch {
	case minute.BackendSeconds > 0 && factor >= 1.1:
		return fmt.Sprintf("the demand is %.1f times what the backend serves.", factor)
	case r.Waiting > 0:
		return fmt.Sprintf("%d requests wait.", r.Waiting)
	case r.InFlight > 0:
		return fmt.Sprintf("%d requests are at the backend, and none waits at the node.", r.InFlight)
	}
	return "no request waits at this moment."
}

// describeCauses names nobody if the counts lack most of the load. Rejected requests take none of the backend's time.
func describeCauses(r *trafficwire.Route) string {
	kind, client := Causes(r)
	switch {
	case r.Limit.OtherWork:
		return " Most of the backend's work is jobs, batches or the calls of other routes."
	case kind == "" || r.Limit.Throttled:
		return ""
	}
	return fmt.Sprintf(" The top kind of request is %s, and the top client %s.", kind, client)
}

// isSlow reports whether a backend has responded so late that it may have a queue. The node cannot tell that from slow work or a long poll.
func isSlow(c *trafficwire.Counts) bool { return c.SlowestSeconds >= 3*longWait.Seconds() }

// latestInterval returns a route's latest interval, or zero if that is not recent.
func latestInterval(r *trafficwire.Route, now time.Time) (latest trafficwire.Interval) {
	if n := len(r.History); n > 0 && now.Sub(time.UnixMilli(r.History[n-1].Time)) < intervalTime+CheckInterval {
		latest = r.History[n-1]
	}
	return latest
}

// describeState describes a route that is not overloaded.
func describeState(r *trafficwire.Route, now time.Time) string {
	latest := latestInterval(r, now)
	hasTrouble := func(c *trafficwire.Counts) bool { return float64(troubled(c)) > startShare*float64(c.Requests) }
	switch {
	case fail(&r.LastMinute):
		return "has had failures"
	case r.Waiting > 0:
		return fmt.Sprintf("has %d waiting", r.Waiting)
	case r.InFlight > 0 && latest.Requests == 0:
		return fmt.Sprintf("has %s at the backend", plural(int64(r.InFlight), "request"))
	case !hasTrouble(&r.LastMinute) && !isSlow(&r.LastMinute):
		return "keeps up"
	case latest.Requests > 0 && !hasTrouble(&latest.Counts) && !isSlow(&latest.Counts):
		return "keeps up again"
	case !hasTrouble(&r.LastMinute):
		return "has no queue at the node"
	}
	return "has had delays"
}

func describeLimit(l trafficwire.Limit) string {
	switch {
	case l.Throttled:
		return "The backend rejects requests with 429 or 503, so the node sends fewer and retries them."
	case l.RPS > 0:
		return fmt.Sprintf("Requests wait for the limit %q, which allows %.4g a second.", l.Name, l.RPS)
	case l.Name != "max_concurrent":
		return fmt.Sprintf("Requests wait for the limit %q.", l.Name)
	case l.MaxConcurrent == 0:
		return "No limit delays them."
	case l.Override:
		return fmt.Sprintf("An override limits it to %d at once.", l.MaxConcurrent)
	case l.Reason == "":
		return fmt.Sprintf("The configured limit is %d at once.", l.MaxConcurrent)
	}
	return fmt.Sprintf("The automatic limit is %d at once (%s).", l.MaxConcurrent, l.Reason)
}

func describeRequests(c *trafficwire.Counts) string {
	if c.Requests == 0 {
		return "No request has ended in the last minute."
	}
	text := fmt.Sprintf("The last minute had %s: %s.", plural(c.Requests, "request"), describeOutcomes(c))
	if c.Failed > 0 {
		text += fmt.Sprintf(" At the backend, %d failed with a 5xx or without a response.", c.Failed)
	}
	if c.Refused > 0 {
		text += fmt.Sprintf(" The backend refused %d with a 4xx.", c.Refused)
	}
	return text
}

func describeOutcomes(c *trafficwire.Counts) string {
	var parts []string
	if c.GaveUp > 0 {
		parts = append(parts, plural(c.GaveUp, "client")+" gave up")
	}
	if c.Rejected > 0 {
		parts = append(parts, fmt.Sprintf("the node rejected %d", c.Rejected))
	}
	waited := fmt.Sprintf("waited %.2f s on average", c.MeanWait())
	if isSlow(c) {
		waited = fmt.Sprintf("waited %.2f s at the node on average", c.MeanWait())
	}
	switch {
	case len(parts) == 0:
		return "none gave up, and they " + waited
	case c.GaveUp+c.Rejected < c.Requests:
		parts = append(parts, "and the others "+waited)
	}
	return strings.Join(parts, ", ")
}

func plural(n int64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Causes describes the top kind and the top client of a merged report, with their shares. Both are empty without backend time.
func Causes(r *trafficwire.Route) (kind, client string) {
	if r.Total.BackendSeconds == 0 || len(r.Kinds) == 0 {
		return "", ""
	}
	describe := func(row trafficwire.Row) string {
		return fmt.Sprintf("%s (%.0f%% of the demand)", row.Name, 100*row.Demand()/r.Total.Demand())
	}
	return describe(r.Kinds[0]), describe(topClient(r))
}

// topClient returns the top user, unless a named program or a network has clearly more demand. If users with an ID have
// most of the demand, a program is only their client library.
func topClient(r *trafficwire.Route) trafficwire.Row {
	const clearlyMore = 1.25
	var ofUsersWithID float64
	for i := range r.Users {
		if networkOf(r.Users[i].Name) == "" {
			ofUsersWithID += r.Users[i].Demand()
		}
	}
	if 2*ofUsersWithID > r.Total.Demand() {
		return r.Users[0]
	}
	top := trafficwire.Row{Name: "unknown"}
	for _, rows := range [...][]trafficwire.Row{r.Users, r.Agents, r.Networks} {
		for i := range rows {
			if rows[i].Name != useragent.Browsers && rows[i].Demand() > clearlyMore*top.Demand() {
				top = rows[i]
			}
		}
	}
	return top
}
