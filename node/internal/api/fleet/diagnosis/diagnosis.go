// Package diagnosis turns the reports of a fleet's nodes into sentences that say what is wrong and what to do. It does no I/O.
//
// One cause gives one sentence, so each rule skips the symptoms that another explains.
//
// A route is down if all its backends in a region fail, apart from paused ones. A route with one URL is down for a minute after
// three calls in a row could not connect, and also while work waits for that host and the route's own calls wait or fail.
//
// A route is failing if most of its latest requests get a 5xx or no response, or over 90 % get any error, and it fails more users
// than it serves. That is a fault once five requests have failed, and ends when requests succeed again, or after a minute without
// any. A 4xx is no error if a site sends it to a visitor without a credential, or if it is an API's ordinary response, such as 404
// to a GET.
package diagnosis

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// The states of regions and nodes.
const (
	live     = "live"
	unready  = "unready"
	draining = "draining"
	drained  = "drained"
	stopped  = "stopped"
	asleep   = "asleep"
	down     = "down"
	lost     = "lost"
	unknown  = "unknown"
)

type diagnosis struct {
	Survey
	fleetwire.Findings
	misspelt map[string]bool             // the listed names that stand for a region with another name
	details  map[string]fleetwire.Notice // by their text

	routeProblems []fleetwire.RouteProblem
}

// Diagnose returns the health of a fleet.
func Diagnose(s Survey) fleetwire.Health {
	d := &diagnosis{Survey: s, Faults: []string{}, Notices: []string{}, misspelt: make(map[string]bool)}
	d.details = make(map[string]fleetwire.Notice)
	names := d.regionNames()
	for _, name := range names {
		d.checkListing(name)
	}
	var regions []fleetwire.Region
	for _, name := range names {
		if !d.misspelt[name] || len(d.nodesOf(name)) > 0 {
			state := d.checkRegion(name)
			regions = append(regions, fleetwire.Region{Name: name, State: state, Nodes: d.rows(name, state)})
		}
	}
	d.checkLosses()
	d.checkTokens()
	d.checkValkey()
	d.checkFleetNames()
	d.checkNodes()
	d.checkRoutes()
	d.checkVersions()
	d.compareRegions()
	d.checkConditions()
	hosts := d.checkOutages()
	health := fleetwire.Health{
		SeenFrom: s.Self.ID, Findings: d.Findings, Regions: regions, RouteProblems: d.routeProblems,
		DownHosts: hosts, DownElsewhere: d.downElsewhere(hosts),
	}
	for _, text := range d.Notices {
		n := d.details[text]
		n.Kind = cmp.Or(n.Kind, "other")
		n.Text = text
		health.NoticeDetails = append(health.NoticeDetails, n)
	}
	return health
}

// noticesWith returns a Noticef whose notices have the given fields.
func (d *diagnosis) noticesWith(fields fleetwire.Notice) func(format string, args ...any) {
	return func(format string, args ...any) {
		d.Noticef(format, args...)
		d.details[fmt.Sprintf(format, args...)] = fields
	}
}

func (d *diagnosis) inScope() []Node {
	switch d.Scope {
	case fanout.Node:
		return []Node{d.Self}
	case fanout.Region:
		return d.nodesOf(d.Self.Region)
	}
	return d.Nodes
}

// regionNames returns the regions that have a node, that a node lists, or that have left jobs behind.
func (d *diagnosis) regionNames() (names []string) {
	for _, n := range d.Nodes {
		names = slices.AppendSeq(append(names, n.Region), maps.Keys(n.Sees))
	}
	for _, a := range d.Absent {
		if a.holdsJobs() || d.runs(a.Region) {
			names = append(names, a.Region)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (d *diagnosis) nodesOf(region string) []Node {
	return filter(d.Nodes, func(n Node) bool { return n.Region == region })
}

func (d *diagnosis) absentOf(region string) []Absent {
	return filter(d.Absent, func(a Absent) bool { return a.Region == region })
}

func (d *diagnosis) rows(region, state string) []fleetwire.Node {
	rows, losses := []fleetwire.Node{}, d.losses()
	for _, n := range d.nodesOf(region) {
		rows = append(rows, fleetwire.Node{
			ID: n.ID, State: n.state(), Version: n.Version, Jobs: &n.Jobs, Copies: n.Copies, HeldJobs: n.HeldJobs,
			HasLostDisk: slices.ContainsFunc(losses, func(e census.Entry) bool { return e.ID == n.ID }),
		})
	}
	for _, a := range d.absentOf(region) {
		row := fleetwire.Node{ID: a.ID, State: down}
		switch {
		case a.Leaving && !a.Listed && !a.holdsJobs():
			continue
		case state == unknown || a.Rejection != "":
			row.State = unknown
		case a.Leaving:
			row.State = stopped
		}
		if a.At != 0 {
			row.Jobs = new(a.Copies + a.onDisk())
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b fleetwire.Node) int { return cmp.Compare(a.ID, b.ID) })
	return rows
}

func (n Node) state() string {
	switch {
	case n.Drained:
		return drained
	case n.Draining:
		return draining
	case n.NotReady != "":
		return unready
	}
	return live
}

func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}

// groups yields the nodes by their key, in the order of the keys. It skips the nodes whose key is empty.
func groups(nodes []Node, key func(Node) string) iter.Seq2[string, []Node] {
	byKey := make(map[string][]Node)
	for _, n := range nodes {
		k := key(n)
		byKey[k] = append(byKey[k], n)
	}
	return func(yield func(string, []Node) bool) {
		for _, k := range slices.Sorted(maps.Keys(byKey)) {
			if k != "" && !yield(k, byKey[k]) {
				return
			}
		}
	}
}

// ids names some nodes in a sentence.
func ids(nodes []Node) string { return list(idsOf(nodes)) }

func idsOf(nodes []Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.ID)
	}
	return names
}

// list joins names as in "a, b and c", and shortens a long list.
func list(names []string) string {
	const most = 6
	switch last := len(names) - 1; {
	case last < 1:
		return strings.Join(names, "")
	case last < most:
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}
