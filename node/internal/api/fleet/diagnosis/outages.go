package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
)

// maxOutages caps the hosts that get a sentence of their own.
const maxOutages = 10

// downElsewhere returns the hosts that are down for some node, but are not among the given ones.
func (d *diagnosis) downElsewhere(listed []fleetwire.DownHost) []string {
	hosts := make(map[string]bool)
	for _, n := range d.Nodes {
		for _, h := range n.DownHosts {
			hosts[h.Host] = true
		}
	}
	for _, h := range listed {
		delete(hosts, h.Host)
	}
	return slices.Sorted(maps.Keys(hosts))
}

// checkOutages sums up the outages of the nodes in the scope, and returns each host once.
func (d *diagnosis) checkOutages() (hosts []fleetwire.DownHost) {
	var parts []fleetwire.DownHost
	for _, n := range d.inScope() {
		for _, h := range n.DownHosts {
			pauses := func(c Condition) bool { return c.Kind == "paused" && c.Route == "" && c.Name == h.Host }
			h.Paused = h.Webhooks == 0 && slices.ContainsFunc(n.Conditions, pauses)
			parts = append(parts, h)
		}
	}
	mostWaiting := func(a, b fleetwire.DownHost) int { return cmp.Compare(b.Jobs+b.Webhooks, a.Jobs+a.Webhooks) }
	slices.SortStableFunc(parts, mostWaiting)
	index := make(map[string]int)
	for _, h := range parts {
		if i, ok := index[h.Host]; ok {
			addOutage(&hosts[i], h)
		} else {
			index[h.Host] = len(hosts)
			hosts = append(hosts, h)
		}
	}
	for i := range hosts {
		d.addPausedJobs(&hosts[i])
	}
	slices.SortStableFunc(hosts, mostWaiting)
	d.Outages = describeOutages(hosts)
	return hosts
}

// addPausedJobs adds the nodes that cannot find a host down, because they have paused it since they started.
func (d *diagnosis) addPausedJobs(sum *fleetwire.DownHost) {
	for _, n := range d.inScope() {
		for _, c := range n.Conditions {
			if c.Name == sum.Host && c.Jobs > 0 && sum.Jobs > 0 && !sum.Partial && !slices.Contains(sum.Nodes, n.ID) {
				sum.Jobs += c.Jobs
				sum.Nodes = slices.Sorted(slices.Values(append(slices.Clone(sum.Nodes), n.ID)))
			}
		}
	}
}

func addOutage(sum *fleetwire.DownHost, h fleetwire.DownHost) {
	sum.Jobs += h.Jobs
	sum.Webhooks += h.Webhooks
	sum.Partial = sum.Partial && h.Partial
	sum.Since = min(sum.Since, h.Since)
	if sum.Paused == h.Paused {
		sum.Until = min(sum.Until, h.Until)
	} else if sum.Paused {
		sum.Until = h.Until
	}
	sum.Paused = sum.Paused && h.Paused
	sum.Error = cmp.Or(sum.Error, h.Error)
	sum.Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(sum.Nodes, h.Nodes))))
}

// describeOutages returns a paragraph for each of the first hosts, and counts the others.
func describeOutages(hosts []fleetwire.DownHost) (texts []string) {
	clock := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.TimeOnly) }
	for _, h := range hosts[:min(len(hosts), maxOutages)] {
		work := fmt.Sprintf("jobs (%d) and webhooks (%d)", h.Jobs, h.Webhooks)
		if h.Webhooks == 0 {
			work = fmt.Sprintf("jobs (%d)", h.Jobs)
		} else if h.Jobs == 0 {
			work = fmt.Sprintf("webhooks (%d)", h.Webhooks)
		}
		outlook := "and begin to fail at " + clock(h.Until) + " UTC"
		if h.Until-h.Since > (12 * time.Hour).Milliseconds() { // the time alone would read like the outage's start
			outlook += " on " + time.UnixMilli(h.Until).UTC().Format(time.DateOnly)
		}
		state := "has been down since"
		if h.Paused { // nothing checks it, so it may have recovered
			state, outlook = "went down at", "where it is paused. Resume it to see whether it is back"
		}
		text := fmt.Sprintf("%s %s %s UTC. Its %s wait at %s, %s.",
			h.Target, state, clock(h.Since), work, list(h.Nodes), outlook)
		if h.Partial {
			text = "A path of " + text
		}
		if h.Error != "" {
			text += " Last error: " + h.Error
		}
		texts = append(texts, text)
	}
	if len(hosts) > maxOutages {
		texts = append(texts, fmt.Sprintf("Work waits for more hosts that are down (%d).", len(hosts)-maxOutages))
	}
	return texts
}
