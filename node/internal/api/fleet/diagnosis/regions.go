package diagnosis

import (
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/didyoumean"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// lastOf returns the absent node of a region that has reported last, or the zero value.
func (d *diagnosis) lastOf(region string) (last Absent) {
	for _, a := range d.absentOf(region) {
		if a.At > last.At {
			last = a
		}
	}
	return last
}

// seeing returns the nodes for which a region has some state. That of an unlisted region is empty.
func (d *diagnosis) seeing(region string, state redirect.State) []Node {
	return filter(d.Nodes, func(n Node) bool { return n.Region != region && n.Sees[region] == state })
}

// runs reports whether a region has a running node. Self cannot ask a region that it does not list, but gets its census entries.
func (d *diagnosis) runs(region string) bool {
	last := d.lastOf(region)
	return len(d.nodesOf(region)) > 0 || d.Self.Sees[region] == "" && last.Fresh(d.Now) && !last.Leaving
}

// checkListing reports the nodes that do not list a running region, or list it under another name.
func (d *diagnosis) checkListing(region string) {
	nodes := d.nodesOf(region)
	if !d.runs(region) || slices.ContainsFunc(nodes, func(n Node) bool { return n.Drained }) {
		return
	}
	if region == "" {
		if len(nodes) > 0 && len(nodes) < len(d.Nodes) {
			d.Faultf("Regions are not configured on %s. Set AQUIFER_REGION and the list of regions there, and restart.", ids(nodes))
		}
		return
	}
	missing := filter(d.seeing(region, ""), func(n Node) bool { return n.Region != "" && n.DiscoveryError == "" })
	if len(missing) == 0 {
		return
	}
	alias := d.aliasOf(region, missing[0])
	switch {
	case alias == "":
		d.Faultf("Region %s runs, but is not listed by %s, so nothing fails over to it from there. Add it to %s there, and restart.",
			region, ids(missing), d.Self.Setting)
		return
	case len(nodes) > 0 && len(missing)+len(nodes) == len(d.Nodes):
		d.Faultf("A region's name is misspelt: AQUIFER_REGION is %q on %s, but %s has %q for it on %s. Correct the wrong one, and restart there.",
			region, ids(nodes), d.Self.Setting, alias, ids(missing))
	default:
		d.Faultf("Region %s is misspelt as %q in %s on %s. Correct it there, and restart.", region, alias, d.Self.Setting, ids(missing))
	}
	d.misspelt[alias] = true
}

// aliasOf returns the name that a node lists in place of a region, or "".
func (d *diagnosis) aliasOf(region string, observer Node) string {
	for _, n := range d.nodesOf(region) {
		if n.ListedAs != "" && n.ListedAs != region {
			return n.ListedAs
		}
	}
	letters := func(name string) string { return string(slices.Sorted(slices.Values([]byte(name)))) }
	for _, name := range slices.Sorted(maps.Keys(observer.Sees)) {
		similar := letters(name) == letters(region) || didyoumean.Nearest(name, []string{region}) != ""
		if len(d.nodesOf(name))+len(d.absentOf(name)) == 0 && (similar || observer.Sees[name] == redirect.Live) {
			return name
		}
	}
	return ""
}

// checkRegion reports what is wrong in a region, and returns its state.
func (d *diagnosis) checkRegion(region string) string {
	nodes, absent := d.nodesOf(region), d.absentOf(region)
	failures := filter(d.Failures, func(f Failure) bool { return f.Region == region })
	if len(nodes) == 0 {
		return d.checkSilentRegion(region, failures)
	}
	for _, a := range absent {
		d.checkAbsent(a)
	}
	fields := fleetwire.Notice{Kind: "region", Subject: region}
	if len(absent) == 0 && region != d.Self.Region { // a node need not reach its own region's load balancer
		for _, f := range failures {
			d.noticesWith(fields)("%s gets no report from %s in region %s (%s). "+
				"If no node belongs there, remove the address.", d.Self.ID, f.URL, region, f.Error)
		}
	}
	d.checkCluster(nodes)
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.Drained }) {
		fields.Command = "aquifer regions resume " + region
		d.noticesWith(fields)("Region %s is drained, and takes no work. `%s` undoes that.", region, fields.Command)
		return drained
	}
	if slices.ContainsFunc(nodes, func(n Node) bool { return n.state() == live }) {
		d.reportLink(region)
	}
	return live
}

// reportLink reports the nodes for which a working region is down.
func (d *diagnosis) reportLink(region string) {
	if cut := d.seeing(region, redirect.Down); len(cut) > 0 {
		d.Faultf("Region %s runs, but %s cannot reach it. Check the network between them, and its addresses in `aquifer regions --json` there.",
			region, ids(cut))
	}
}

// checkSilentRegion is checkRegion for a region in which no node has responded.
func (d *diagnosis) checkSilentRegion(region string, failures []Failure) string {
	absent, last, seen := d.absentOf(region), d.lastOf(region), d.Self.Sees[region]
	rejected := filter(failures, func(f Failure) bool { return f.Rejected })
	reachedByOthers := seen != redirect.Live && len(d.seeing(region, redirect.Live)) > 0
	jobs := describeRegionJobs(region, absent)
	noticef := d.noticesWith(fleetwire.Notice{Kind: "region", Subject: region})
	switch {
	case d.runs(region): // checkListing has reported it
	case len(rejected) > 0:
		d.Faultf("Region %s rejects the requests of %s (%s). %s", region, d.Self.ID, rejected[0].Error, signatureAdvice)
	case last.Leaving && slices.ContainsFunc(absent, Absent.holdsJobs):
		d.Faultf("Region %s was stopped before its work was done. %s To retire it, run `aquifer regions drain %[1]s --wait` while it runs.", region, jobs)
		return asleep
	case last.Has(census.Forgotten):
		noticef("Region %s was forgotten. If it is gone for good, remove it from %s.", region, d.Self.Setting)
		return asleep
	case last.Leaving:
		noticef("Region %s was stopped, and left no jobs.", region)
		return asleep
	case seen == redirect.Live && len(absent) == 0:
		d.Faultf("Region %s passes its readiness check, but gives no report. Check its version, and any proxy in front of it.", region)
	case reachedByOthers && seen == redirect.Down: // the others may not have noticed its loss yet
		d.Faultf("Region %s does not respond to %s, but %s reached it at the last check. "+
			"If that lasts, check the network between them, and its addresses in `aquifer regions --json` there.",
			region, ids(d.seeing(region, redirect.Down)), ids(d.seeing(region, redirect.Live)))
	case reachedByOthers && len(absent) == 0:
		d.Faultf("Region %s runs, but %s has no address for it. Check %s there.", region, d.Self.ID, d.Self.Setting)
	case len(absent)+len(failures)+len(d.seeing(region, redirect.Down)) == 0:
		noticef("Region %s is asleep: it has no running node. If it should have one, check its spelling in %s.",
			region, d.Self.Setting)
		return asleep
	case d.isolated():
		d.Faultf("Region %s reaches no other region, so it is probably cut off. Check its network, and run `aquifer fleet` in another region "+
			"before you take over any jobs.", d.Self.Region)
	case len(absent) == 0:
		d.Faultf("Region %s is lost or wrongly listed: no node responds, and none is known there. Start its nodes, or correct its entry in %s.",
			region, d.Self.Setting)
		return lost
	default:
		d.Faultf("Region %s is lost: it does not respond%s. %s If it is gone for good, then remove it from %s.",
			region, d.lastSeen(last), jobs, d.Self.Setting)
		return lost
	}
	return unknown
}

// isolated reports whether Self has lost several regions, and reaches none.
func (d *diagnosis) isolated() bool {
	count := 0
	for region, state := range d.Self.Sees {
		if state != redirect.Asleep && !d.lastOf(region).Leaving {
			count++
		}
	}
	return count > 1 && len(d.nodesOf(d.Self.Region)) == len(d.Nodes)
}

// compareRegions reports the regions in which no node has the files of Self's region. That may be intended.
func (d *diagnosis) compareRegions() {
	for _, part := range slices.Sorted(maps.Keys(d.Self.Digests)) {
		var own, differing []string
		for _, n := range d.nodesOf(d.Self.Region) {
			own = append(own, n.Digests[part]...)
		}
		mayAgree := func(n Node) bool {
			return n.Version != d.Self.Version || slices.ContainsFunc(n.Digests[part], func(sum string) bool { return slices.Contains(own, sum) })
		}
		for region, nodes := range groups(d.Nodes, func(n Node) string { return n.Region }) {
			if !slices.ContainsFunc(nodes, mayAgree) {
				differing = append(differing, region)
			}
		}
		if len(differing) > 0 {
			d.Noticef("The %s of %s differ from those of %s. Unless that is intended, copy the files and run `aquifer reload --fleet`.",
				part, list(differing), d.Self.Region)
		}
	}
}

// CountLostRegions counts the regions that have fallen silent without a planned stop or a drain.
func CountLostRegions(regions []redirect.RegionStatus, entries []census.Entry) (count float64) {
	for _, r := range regions {
		last, known := census.LastOf(entries, r.Name)
		expected := r.State == redirect.Down || r.State == redirect.Asleep && known
		if expected && !last.Leaving && !last.Fresh(time.Now()) {
			count++
		}
	}
	return count
}
