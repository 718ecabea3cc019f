package main

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// statusRows caps the targets that the status shows, and the keys and the backends of each route.
const statusRows = 10

// statusCommand shows what a node and its region are doing.
type statusCommand struct {
	User nonEmpty `help:"Count only this tenant's calls to routes, which needs no admin token." placeholder:"NAME"`
	JSON bool     `name:"json" help:"Print the node's health, totals, targets, routes and traffic as JSON."`
	viewFlags
	nodeFlags
}

// nodeStatus holds the responses that the status is made of.
type nodeStatus struct {
	Health client.Health `json:"health"`
	// NotReady is why GET /ready fails, or empty.
	NotReady string          `json:"not_ready,omitzero"`
	Stats    client.Stats    `json:"stats,omitzero"` // zero with a user token, as is Targets
	Targets  []client.Target `json:"targets,omitzero"`
	Routes   []client.Route  `json:"routes,omitzero"` // nil if the token or the node's release does not provide them
	// Traffic covers the cluster. It is zero without an admin token, and with --user.
	Traffic client.TrafficReport `json:"traffic,omitzero"`
	// Faults cover the fleet, and so do Outages and Notices in JSON. They are empty with a user token.
	Faults  []string `json:"faults,omitempty"`
	Outages []string `json:"outages,omitempty"`
	Notices []string `json:"notices,omitempty"`
}

func (c *statusCommand) Run(p *process, node *client.Client) error {
	s, err := c.read(context.Background(), node, p.stderr)
	switch {
	case err != nil:
		return c.explain(err)
	case c.JSON:
		err = printJSON(p.stdout, s, jsontext.Multiline(true))
	default:
		_, err = io.WriteString(p.stdout, s.format(display.URL(c.url())))
	}
	if err != nil || s.Stats.Time == 0 {
		return err
	}
	return c.checkComplete(p.stderr, s.Stats.MissingNodes)
}

func (c *statusCommand) read(ctx context.Context, node *client.Client, stderr io.Writer) (s nodeStatus, err error) {
	if s.Health, err = node.Health(ctx); err != nil {
		return s, err
	}
	if err := node.Ready(ctx); err != nil {
		s.NotReady = err.Error()
		if rejected, ok := errors.AsType[*client.Error](err); ok {
			s.NotReady = rejected.Fault.Detail
		}
	}
	s.Stats, err = node.StatsIn(ctx, c.scope(c.JSON))
	if err == nil {
		var report client.TargetReport
		report, err = node.TargetsIn(ctx, c.scope(c.JSON))
		s.Targets = report.Targets
		s.Stats.MissingNodes = slices.Compact(slices.Sorted(slices.Values(append(s.Stats.MissingNodes, report.MissingNodes...))))
	}
	if err == nil {
		scope := c.scope(false)
		if c.JSON {
			scope = client.ScopeFleet
		}
		var found client.FleetHealth
		found, err = readFindings(ctx, node, scope)
		s.Faults = found.Faults
		s.Outages = found.Outages
		s.Notices = found.Notices
	}
	if isForbidden(err) && node.Token != "" { // without a token, the node has rejected the client's network
		_, _ = fmt.Fprintln(stderr, "the node's totals and targets are not shown: they need an API or admin token")
	} else if err != nil {
		return s, err
	}
	if c.User == "" {
		if s.Traffic, err = readTraffic(ctx, node); err != nil {
			return s, err
		}
	}
	s.Routes, err = node.Routes(ctx, string(c.User))
	switch {
	case isForbidden(err):
		_, _ = fmt.Fprintln(stderr, "routes are not shown: they need an admin token or --user")
	case errors.Is(err, client.ErrForeign):
		_, _ = fmt.Fprintln(stderr, "routes are not shown: the node's release does not report them")
	default:
		return s, err
	}
	return s, nil
}

// format renders the status of the node at base as human-readable text.
func (s nodeStatus) format(base string) string {
	var b strings.Builder
	printFindings(&b, "FAULT", s.Faults)
	printFindings(&b, "DOWN", s.Outages)
	printFindings(&b, "notice", s.Notices)
	printTraffic(&b, s.Traffic)
	row := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-9s "+format+"\n", append([]any{name}, args...)...)
	}
	stats, used := s.Stats, s.Health.Admission
	state := printable(s.Health.Status)
	if state == "ok" && s.NotReady != "" {
		state = "not ready (" + printable(s.NotReady) + ")"
	}
	if stats.Time == 0 { // a user token cannot read the totals
		row("node", "%s", state)
		row("console", "%s/console/", base)
	} else {
		row("node", "%s, up %s", state, (time.Duration(stats.Time-stats.StartedAt) * time.Millisecond).Round(time.Second))
		row("console", "%s/console/", base)
		printTotals(row, stats)
	}
	if ws := s.Health.WebSocket; ws != (client.WebSockets{}) {
		row("sessions", "%d connected, %d held; %s, %s, %s since the start", ws.Clients, ws.Held,
			plural(int(ws.Reconnects), "reconnect"), plural(int(ws.Gaps), "gap"), plural(int(ws.CutAnswers), "cut answer"))
	}
	for i := range s.Traffic.Routes {
		if r := &s.Traffic.Routes[i]; r.ResumedAnswers+r.LostAnswers > 0 {
			row("answers", "%s: %d resumed, %d lost since the start", printable(r.Name), r.ResumedAnswers, r.LostAnswers)
		}
	}
	row("memory", "%s", formatUsage(used.MemoryMB, used.MemoryLimitMB))
	row("store", "%s", formatUsage(used.DBBytes>>20, used.DBMaxBytes>>20))
	if c := s.Health.Cluster; c != nil && s.Health.NamesHidden {
		row("cluster", "%s", plural(c.Members, "node"))
	} else if c != nil {
		row("cluster", "%s, of which this is %s", plural(c.Members, "node"), printable(c.Self.ID))
		if len(c.DifferingIDs) > 0 {
			row("config", "differs on %s; copy the files there, and run aquifer reload --fleet", printable(strings.Join(c.DifferingIDs, ", ")))
		}
	}
	if r := s.Health.Replication; r != nil {
		state := printable(r.State)
		if r.Holder != "" && r.State != "no_holder" {
			state += " at " + printable(r.Holder)
		}
		row("copies", "%s, %s without a copy, %d to adopt, %d unreadable",
			state, plural(r.JobsWithoutCopy, "job"), r.JobsToAdopt, r.UnreadableCopies)
		if r.Fenced {
			row("fenced", "the node holds back its copied jobs; aquifer fleet says why")
		}
	}
	for _, r := range s.Routes {
		row("route", "%s/via/%s to %s", base, printable(r.Name), formatRouteTarget(r))
	}
	printBusyTargets(&b, busyTargets(s.Targets))
	printRouteKeys(&b, s.Routes)
	printBackends(&b, s.Routes)
	return b.String()
}

// printTotals prints the rows that add up the nodes of a scope.
func printTotals(row func(name, format string, args ...any), stats client.Stats) {
	if covered := formatCoverage(stats.Coverage); covered != "" {
		row("covers", "%s", covered)
	}
	if sums, _ := stats.Other["sums"].(map[string]any); sums != nil {
		accepted, _ := sums["accepted"].(float64)
		stats.Accepted = int64(accepted)
		stats.Other = sums
	}
	row("jobs", "%d unfinished, %d in flight, %d delayed, %d accepted since the start",
		stats.Backlog, stats.InFlight, stats.Delayed, stats.Accepted)
	row("failures", "%s", formatFailures(stats))
	row("webhooks", "%d pending", stats.PendingWebhooks)
}

func printBusyTargets(b *strings.Builder, busy []client.Target) {
	if len(busy) > 0 {
		b.WriteString("\n")
		_ = printTargets(b, busy[:min(len(busy), statusRows)]) // a Builder never fails
	}
	if len(busy) > statusRows {
		fmt.Fprintf(b, "and %d more; see aquifer targets\n", len(busy)-statusRows)
	}
}

func formatRouteTarget(r client.Route) string {
	text := printable(r.URL)
	switch {
	case r.PoolID != "":
		text = "pool " + printable(r.PoolID)
	case r.PromptCache != nil:
		text += ", cache hits " + formatHitRate(r.PromptCache)
	}
	if r.Listen != "" {
		text += ", listens on " + printable(r.Listen)
	}
	if r.OwnerID != "" {
		text += ", scheduled by " + printable(r.OwnerID)
	}
	return text
}

// formatFailures formats the failures since the node's start. A job that got a 401 has completed, so only its attempt counts.
func formatFailures(stats client.Stats) string {
	jobs, _ := stats.Other["failed"].(float64)
	attempts, _ := stats.Other["failed_attempts"].(float64)
	return fmt.Sprintf("%s, %s with an error status or no response", plural(int(jobs), "failed job"), plural(int(attempts), "attempt"))
}

// formatUsage formats megabytes in use. A limit of 0 is none.
func formatUsage(used, limit int64) string {
	if limit == 0 {
		return fmt.Sprintf("%d MB", used)
	}
	return fmt.Sprintf("%d of %d MB", used, limit)
}

// busyTargets returns the targets that have unfinished jobs or are paused, the largest backlog first.
func busyTargets(all []client.Target) []client.Target {
	busy := slices.DeleteFunc(slices.Clone(all), func(t client.Target) bool { return t.Backlog+t.PausedNodes == 0 && t.State != "paused" })
	slices.SortStableFunc(busy, func(a, b client.Target) int { return cmp.Compare(b.Backlog, a.Backlog) })
	return busy
}

// printRouteKeys prints the busiest keys and models of each route, if any route has had a call.
func printRouteKeys(b *strings.Builder, routes []client.Route) {
	if !slices.ContainsFunc(routes, func(r client.Route) bool { return len(r.Keys) > 0 }) {
		return
	}
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "\nROUTE\tKEY\tMODEL\tWAITING\tIN FLIGHT\tCALLS\tFAILED\t429S\tTOKENS\tQUOTA LEFT\tDRAIN")
	hidden := 0
	for _, r := range routes {
		keys := slices.SortedStableFunc(slices.Values(r.Keys), func(a, b client.RouteKey) int {
			return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Calls, a.Calls))
		})
		hidden += max(0, len(keys)-statusRows)
		for _, k := range keys[:min(len(keys), statusRows)] {
			_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\n", printable(r.Name), cmp.Or(printable(k.Key), "-"),
				cmp.Or(printable(k.Model), "-"), k.Waiting, k.InFlight, k.Calls, k.Failed, k.Throttled,
				k.InputTokens+k.CacheReadTokens+k.OutputTokens,
				formatQuota(k.Quotas), formatDrain(k.DrainMS, k.Bottleneck))
		}
	}
	_ = w.Flush() // a Builder never fails
	if hidden > 0 {
		fmt.Fprintf(b, "and %d more; see aquifer status --json\n", hidden)
	}
}

// formatQuota returns the quota of which the smallest share remains.
func formatQuota(quotas []client.Quota) string {
	if len(quotas) == 0 {
		return "-"
	}
	q := slices.MinFunc(quotas, compareRemaining)
	if q.Limit == 0 {
		return fmt.Sprintf("%.0f %s", q.Remaining, printable(q.Name))
	}
	return fmt.Sprintf("%.0f of %.0f %s", q.Remaining, q.Limit, printable(q.Name))
}

// compareRemaining orders quotas by the share that remains.
func compareRemaining(a, b client.Quota) int {
	return cmp.Compare(a.Remaining/max(a.Limit, 1), b.Remaining/max(b.Limit, 1))
}

func (*statusCommand) examples() string {
	return `Examples:
  aquifer status
  watch aquifer status --fleet
  aquifer status --json | jq .stats.backlog

The status opens with the faults and notices that aquifer fleet shows, and the hosts that are down for the nodes
that it covers. Then comes the state of each busy route in the whole cluster, and what takes the time
of its backends. That part needs an admin token if the node has tokens.

  agent       the name that a program gives itself, or "browsers"
  DEMAND      the share of the backend time that all requests would take, including the unsent ones
  COST, WAIT  the mean time of a request at the backend, and in the queue
  GAVE UP     clients that left after at least a second without a response

Jobs, failures, pending webhooks and the busy or paused targets are sums over the region. The rest
describes one node, including each route's calls by API key and model, and its backends.

  MODEL       the model, or the path of a call that names none
  FAILED      calls without a result, including those that the node rejected at a user's limit
  429S        a backend's rejections that the node absorbed
  DRAIN       the estimated time until nothing waits
  CACHE HITS  the share of prompt tokens that a backend had cached

Try next: aquifer targets, aquifer job list
`
}
