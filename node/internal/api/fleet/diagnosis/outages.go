package diagnosis

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxOutages caps the hosts that get a sentence of their own.
const maxOutages = 10

// checkOutages sums up the outages of the nodes in the scope, and returns each host once.
func (d *diagnosis) checkOutages() (hosts []fleetwire.DownHost) {
	var parts []fleetwire.DownHost
	var unparsed []string
	for _, n := range d.inScope() {
		add := func(h fleetwire.DownHost) {
			pauses := func(c Condition) bool { return c.Kind == "paused" && c.Name == h.Host }
			h.Paused = h.Webhooks == 0 && slices.ContainsFunc(n.Conditions, pauses)
			parts = append(parts, h)
		}
		for _, h := range n.DownHosts {
			add(h)
		}
		if len(n.DownHosts) > 0 {
			continue
		}
		for _, text := range n.Outages {
			if h, ok := parseOutage(text, n.ID, d.Now); ok {
				add(h)
			} else {
				unparsed = append(unparsed, text)
			}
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
	slices.SortStableFunc(hosts, mostWaiting)
	d.Outages = append(DescribeOutages(hosts), unparsed...)
	return hosts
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

// DescribeOutages returns a paragraph for each of the first hosts, and counts the others.
func DescribeOutages(hosts []fleetwire.DownHost) (texts []string) {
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
		if h.Paused {
			outlook = "where it is paused"
		}
		text := fmt.Sprintf("%s has been down since %s UTC. Its %s wait at %s, %s.",
			h.Target, clock(h.Since), work, list(h.Nodes), outlook)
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

var outagePattern = regexp.MustCompile(`(?s)^(A path of )?(\S+) has been down since (\S+) UTC\. ` +
	`Its (jobs|webhooks) \((\d+)\) wait at .*?, and begin to fail at (\S+) UTC(?: on [\d-]+)?\.(?: Last error: (.*))?$`)

// parseOutage reads the paragraph of one node. v0.11.0 sends nothing else, and drops the DownHosts of its members.
// The times have no date, so it assumes that the outage is less than a day old and the hold at most a day long.
func parseOutage(text, node string, now time.Time) (h fleetwire.DownHost, ok bool) {
	m := outagePattern.FindStringSubmatch(text)
	if m == nil {
		return h, false
	}
	const day, clockSkew = 24 * time.Hour, time.Minute
	nextAfter := func(t time.Time, clock string) time.Time {
		at, _ := time.Parse(time.DateTime, t.UTC().Format(time.DateOnly)+" "+clock) // a node has formatted it
		if !at.After(t) {
			at = at.Add(day)
		}
		return at
	}
	since := nextAfter(now.Add(clockSkew-day), m[3])
	h = fleetwire.DownHost{
		Host: job.Lane{Target: m[2]}.Host(), Target: m[2], Partial: m[1] != "", Nodes: []string{node},
		Since: since.UnixMilli(), Until: nextAfter(since, m[6]).UnixMilli(), Error: m[7],
	}
	if count, _ := strconv.Atoi(m[5]); m[4] == "jobs" {
		h.Jobs = count
	} else {
		h.Webhooks = count
	}
	return h, true
}
