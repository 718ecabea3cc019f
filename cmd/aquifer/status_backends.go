package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// statusModels caps the models that the status names for a backend.
const statusModels = 3

func printBackends(b *strings.Builder, routes []client.Route) {
	printBackendTable(b, routes)
	printUnusedSizes(b, routes)
}

// printBackendTable prints the backends of each route. The unhealthy ones come first, so that the cap on rows does not hide them.
func printBackendTable(b *strings.Builder, routes []client.Route) {
	if !slices.ContainsFunc(routes, func(r client.Route) bool { return len(r.Backends) > 0 }) {
		return
	}
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(w, "\nROUTE\tBACKEND\tHEALTH\tIN FLIGHT\tCALLS\tSHARE\tCACHE HITS\tQUOTA LEFT\tMODELS")
	hidden := 0
	for _, r := range routes {
		backends := unhealthyFirst(r.Backends)
		hidden += max(0, len(backends)-statusRows)
		for _, backend := range backends[:min(len(backends), statusRows)] {
			_, _ = fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", printable(r.Name), formatBackendName(backend),
				formatBackendHealth(backend), formatBackendLoad(backend.Load), formatHitRate(backend.PromptCache),
				formatBackendQuota(backend.Quotas), formatModels(backend.Models))
		}
	}
	_ = w.Flush() // a Builder never fails
	if hidden > 0 {
		fmt.Fprintf(b, "and %d more; see aquifer status --json\n", hidden)
	}
}

// printUnusedSizes names the prompt caches that the node does not protect, with the reason.
func printUnusedSizes(b *strings.Builder, routes []client.Route) {
	explain := func(name string, c *client.PromptCache) {
		if c != nil && c.SizeUnused != "" {
			fmt.Fprintf(b, "The cache size of %s is not in use: %s.\n", printable(name), printable(c.SizeUnused))
		}
	}
	for _, r := range routes {
		explain(r.Name, r.PromptCache)
		for _, backend := range r.Backends {
			explain(backend.Name, backend.PromptCache)
		}
	}
}

func unhealthyFirst(backends []client.RouteBackend) []client.RouteBackend {
	var unhealthy, healthy []client.RouteBackend
	for _, b := range backends {
		if b.Health == "healthy" && !b.Paused && b.RecentFailures == 0 {
			healthy = append(healthy, b)
		} else {
			unhealthy = append(unhealthy, b)
		}
	}
	return append(unhealthy, healthy...)
}

func formatBackendHealth(b client.RouteBackend) string {
	switch {
	case !b.Paused && b.Health == "healthy" && b.RecentFailures > 0:
		return fmt.Sprintf("last %d failed", b.RecentFailures)
	case !b.Paused:
		return printable(strings.ReplaceAll(b.Health, "_", " "))
	case b.Load != nil && b.Load.InFlight > 0:
		return "draining"
	}
	return "paused"
}

func formatBackendName(b client.RouteBackend) string {
	if b.SpillAfterMS == 0 {
		return printable(b.Name)
	}
	return fmt.Sprintf("%s (after %s)", printable(b.Name), time.Duration(b.SpillAfterMS)*time.Millisecond)
}

// formatBackendLoad returns the cells IN FLIGHT, CALLS and SHARE.
func formatBackendLoad(l *client.BackendLoad) string {
	if l == nil {
		return "-\t-\t-"
	}
	inFlight := fmt.Sprint(l.InFlight)
	if limit := cmp.Or(l.TotalConcurrent, l.MaxConcurrent); limit > 0 {
		inFlight += fmt.Sprintf(" of %d", limit)
	}
	return fmt.Sprintf("%s\t%d\t%.0f%%", inFlight, l.Calls, 100*l.Share)
}

func formatHitRate(c *client.PromptCache) string {
	if c == nil || c.Estimated && c.SizeUnused != "" { // an estimate rests on the size
		return "-"
	}
	text := fmt.Sprintf("%.0f%%", 100*c.HitRate)
	if c.Estimated {
		text += " (estimated)"
	}
	return text
}

// formatBackendQuota returns the quota of which the smallest share remains, and its model.
func formatBackendQuota(quotas []client.BackendQuota) string {
	if len(quotas) == 0 {
		return "-"
	}
	q := slices.MinFunc(quotas, func(a, b client.BackendQuota) int { return compareRemaining(a.Quota, b.Quota) })
	return formatQuota([]client.Quota{q.Quota}) + " for " + cmp.Or(printable(q.Model), "-")
}

func formatModels(models []string) string {
	named := printable(strings.Join(models[:min(len(models), statusModels)], ", "))
	if len(models) > statusModels {
		return fmt.Sprintf("%s and %d more", named, len(models)-statusModels)
	}
	return cmp.Or(named, "-")
}
