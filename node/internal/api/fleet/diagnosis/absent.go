package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
)

// recentCrash is how long the crash of a former member is a fault although no job waits for it. It may have been replaced since.
const recentCrash = 10 * time.Minute

const signatureAdvice = "Give all nodes the same AQUIFER_PEER_SECRET and the correct time."

// onDisk returns the number of the node's jobs that no takeover can move.
func (a Absent) onDisk() int {
	if a.Copies > 0 || a.TakenOver {
		return a.Uncopied
	}
	return a.Jobs
}

// holdsJobs reports whether jobs may be waiting for the node.
func (a Absent) holdsJobs() bool {
	return a.Copies+a.onDisk() > 0 || a.At == 0 && !a.TakenOver && a.MayHold(census.Work)
}

// checkAbsent reports a node that is missing from a region in which others respond.
func (d *diagnosis) checkAbsent(a Absent) {
	jobs := describeJobs([]Absent{a}, display.ShellWord(a.ID))
	var forget, unlist string
	fields := fleetwire.Notice{Kind: "node", Subject: a.ID}
	if a.MayHold(census.Work) && a.Copies == 0 && !d.hasHolderElsewhere(a) && (!a.TakenOver || a.Uncopied > 0) {
		fields.Command = "aquifer cluster forget " + display.ShellWord(a.ID)
		forget = " Lists, redrives and drains fail without it. If its disk is gone, run `" + fields.Command + "`."
	}
	if a.Listed {
		unlist = " If it is gone for good, remove it from any AQUIFER_CLUSTER_MEMBERS that lists it."
	}
	if a.CopiesTranscripts && a.Transcripts > a.UncopiedTranscripts && a.Copies == 0 && !a.TakenOver && !a.Has(census.TakenOver) {
		jobs += " Its WebSocket sessions wait for it, or for `aquifer cluster takeover " + display.ShellWord(a.ID) + "`."
	}
	jobs += forget + unlist
	noticef := d.noticesWith(fields)
	switch {
	case a.Rejection != "":
		d.Faultf("Node %s rejects its peers (%s). %s", a.ID, a.Rejection, signatureAdvice)
	case a.Leaving && a.holdsJobs():
		d.Faultf("Node %s was stopped before its work was done. %s", a.ID, jobs)
	case a.Has(census.Released) && a.Listed:
		noticef("Node %s was replaced or forgotten. Its cluster still lists it as a member.", a.ID)
	case a.Leaving && a.Listed:
		noticef("Node %s was stopped, and left no jobs. Its cluster still lists it as a member.", a.ID)
	case a.Leaving && forget != "":
		noticef("Node %s has not reported the end of its stop.%s", a.ID, forget)
	case a.Leaving:
	case (a.TakenOver || a.Has(census.TakenOver)) && !a.holdsJobs() && d.hasReplacement(a):
		noticef("Node %s was replaced, and no job waits for it.%s", a.ID, unlist)
	case a.Listed || a.holdsJobs() || a.Age(d.Now) < recentCrash:
		d.Faultf("Node %s is down: it does not respond%s. %s", a.ID, d.lastSeen(a), jobs)
	default:
		noticef("Node %s has dropped out of its cluster%s. No job is known to wait for it.%s", a.ID,
			d.lastSeen(a), forget)
	}
}

// hasHolderElsewhere reports whether a node of another region has copies, which only the members there can count.
func (d *diagnosis) hasHolderElsewhere(a Absent) bool {
	return a.AtHolder && a.Region != d.Self.Region && a.Jobs > a.Uncopied && !a.Has(census.TakenOver)
}

// hasReplacement reports whether a node of the same region has started since an absent one has last reported.
func (d *diagnosis) hasReplacement(a Absent) bool {
	return slices.ContainsFunc(d.nodesOf(a.Region), func(n Node) bool {
		return slices.ContainsFunc(n.Census, func(e census.Entry) bool { return e.ID == n.ID && e.StartedAt > a.At })
	})
}

func (d *diagnosis) lastSeen(a Absent) string {
	if a.At == 0 {
		return ""
	}
	return fmt.Sprintf(", and last reported %v ago", a.Age(d.Now).Round(time.Second))
}

// describeJobs says where the jobs of an absent node or region are, and how to get them run. argument is that of a takeover.
func describeJobs(nodes []Absent, argument string) string {
	var copies, onDisk, uncopied int
	known, taken := len(nodes) > 0, false
	for _, a := range nodes {
		copies += a.Copies
		onDisk += a.onDisk()
		uncopied += a.Uncopied
		known = known && (a.At != 0 || a.TakenOver)
		taken = taken || a.TakenOver
	}
	const restart = "Start it again with its data"
	takeover := "run `aquifer cluster takeover " + argument + "`"
	switch {
	case copies > 0 && onDisk > 0:
		return fmt.Sprintf("It held %s with a copy, and %d without. %s, or %s to move the copies.", jobs(copies), onDisk, restart, takeover)
	case copies > 0:
		return fmt.Sprintf("It held %s, with copies. %s, or %s to move them now.", jobs(copies), restart, takeover)
	case onDisk > uncopied && nodes[0].AtHolder:
		return fmt.Sprintf("It held %s, with copies at its holder. %s, or %s if its holder runs.",
			jobs(onDisk), restart, takeover)
	case onDisk > uncopied:
		return fmt.Sprintf("It held %s, whose copies this node cannot find. %s, or %s at a node that reaches its Valkey.", jobs(onDisk), restart, takeover)
	case onDisk > 0:
		return fmt.Sprintf("It held %s without a copy, which no other node can run. %s.", jobs(onDisk), restart)
	case !known:
		return "Any jobs that it held wait for it. " + restart + "."
	case taken:
		return "Other nodes have taken over its jobs. Start it again, or replace it."
	}
	return "Its last report showed no jobs, but it may have accepted some since. " + restart + " if you can."
}

// describeRegionJobs is describeJobs for a region in which no node responds.
func describeRegionJobs(region string, nodes []Absent) string {
	if len(nodes) == 0 || slices.ContainsFunc(nodes, func(a Absent) bool { return !a.AtHolder && !a.Has(census.Released) }) {
		return describeJobs(nodes, "--region "+region)
	}
	var held int
	var names []string
	for _, a := range nodes {
		if !a.Has(census.Released) {
			held += a.onDisk()
			names = append(names, a.ID)
		}
	}
	return fmt.Sprintf("It held %s, with no copy outside the region. Start it again with its data. "+
		"If its disks are gone, run `aquifer cluster forget` for %s.", jobs(held), list(names))
}

func jobs(n int) string {
	if n == 1 {
		return "1 job"
	}
	return fmt.Sprintf("%d jobs", n)
}
