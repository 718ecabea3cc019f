package census

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// restartTime is how long a member that has shut down is expected back.
	restartTime = 30 * time.Second
	// surgeTime is how long before a member's shutdown a deployment may have started its replacement.
	surgeTime = time.Minute
	// startSpread is how far apart two members may start together. Neither then replaces the other.
	startSpread = 2 * time.Second
	// joinWait covers the start of a node that finds no member, and then serves alone.
	joinWait = 15 * time.Second
)

// Await returns once the node has asked the other members for their tables, or ctx has ended.
func (t *Table) Await(ctx context.Context) {
	chans.Await(ctx, t.learned)
}

// Learned is Await for a request, and reports whether the node has asked the members. It waits only during the first
// joinWait of the process, because a node that its cluster rejects never asks them.
func (t *Table) Learned(ctx context.Context) bool {
	if chans.Poll(t.learned) {
		return true
	}
	ctx, cancel := context.WithDeadline(ctx, t.loadedAt.Add(joinWait))
	defer cancel()
	t.Await(ctx)
	return chans.Poll(t.learned)
}

// Unjoined reports whether Learned returns false without a wait.
func (t *Table) Unjoined() bool { return !chans.Poll(t.learned) && time.Since(t.loadedAt) >= joinWait }

// Away returns the members that may hold data, other than the present ones.
func (t *Table) Away(data Data, present []string) (ids []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, e := range t.entries {
		if t.Cluster != nil && e.Region == t.Region && e.ID != t.ID && e.MayHold(data) && !t.among(present, e) {
			ids = append(ids, e.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// RegionsWith returns the other regions in which a node may hold data.
func (t *Table) RegionsWith(data Data) (regions []string) {
	for _, e := range t.others() {
		if e.Region != t.Region && e.MayHold(data) {
			regions = append(regions, e.Region)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(regions)))
}

// Cleared reports whether a listed member that does not respond holds no job. Its final report is not enough, because it may have
// restarted behind a partition.
func (t *Table) Cleared(id string) bool {
	e := t.member(id)
	return e.Has(TakenOver|Released) && !e.MayHold(Jobs)
}

// MayReturnWithWork reports whether a member that does not run may have unfinished work, as Cleared and Away do. The
// exception is one that has crashed without jobs in its last report, and that another member has replaced. One that
// is Restarting counts too, because it accepts jobs as soon as it is back.
func (t *Table) MayReturnWithWork(id string) bool {
	if slices.Contains(t.Members.PeerIDs(), id) {
		return !t.Cleared(id)
	}
	e := t.member(id)
	idleAndReplaced := e.Jobs == 0 && e.At != 0 && t.startedSince(e.version())
	return e.MayHold(Work) && !idleAndReplaced || slices.Contains(t.Restarting(), id)
}

// Restarting returns the former members that have just shut down, and that no other has replaced.
func (t *Table) Restarting() (ids []string) {
	present := t.Members.PeerIDs()
	for _, e := range t.members() {
		justLeft := e.Stopped && e.Age(time.Now()) < restartTime && !e.Has(Released) && !t.among(present, e)
		earliestReplacement := max(e.At-surgeTime.Milliseconds(), e.StartedAt+startSpread.Milliseconds())
		if justLeft && !t.startedSince(earliestReplacement) {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// startedSince reports whether any member has started after a time, in Unix ms.
func (t *Table) startedSince(at int64) bool {
	return slices.ContainsFunc(append(t.members(), t.Self()), func(e Entry) bool { return e.StartedAt > at })
}

// AwaitTakeover waits until the table has a member's finished takeover, but only for takeoverWait.
func (t *Table) AwaitTakeover(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()
	for range ctxtime.Rounds(ctx, tick/5) {
		if t.member(id).Has(TakenOver | Released) {
			return
		}
	}
}

// Member returns the entry of a node of this region. That of an unknown node is zero.
func (t *Table) Member(id string) Entry { return t.member(id) }

// OfCluster returns the entries of the other members, present or not.
func (t *Table) OfCluster() []Entry { return t.members() }

// ClearedBefore returns that field of a member's entry.
func (t *Table) ClearedBefore(id string) int64 { return t.member(id).ClearedBefore }

// HeirsIntact reports whether each member that may have got the work of a departed one still runs the same process, or has itself
// stopped without work. Any other may have lost that work with its disk.
func (t *Table) HeirsIntact(ctx context.Context, id string) bool {
	left := t.member(id).version()
	return t.Self().StartedAt <= left && !slices.ContainsFunc(t.members(), func(e Entry) bool {
		leftEarlier := e.LeftAt != 0 && e.LeftAt < left
		if e.ID == id || leftEarlier || e.Stopped && e.Jobs == 0 && e.StartedAt <= left {
			return false
		}
		responds, _ := t.Probe(ctx, e.ID, e.Address)
		return e.StartedAt > left || !responds
	})
}

// Protocol returns the protocol version in a member's latest report.
func (t *Table) Protocol(id string) protocol.Version { return t.member(id).Protocol }

// RegionProtocol returns the protocol version in the latest report of another region's nodes.
func (t *Table) RegionProtocol(region string) protocol.Version {
	last, _ := LastOf(t.others(), region)
	return last.Protocol
}

// Stopped reports whether a member's latest report is the final one of its process.
func (t *Table) Stopped(id string) bool { return t.member(id).Stopped }

// Released reports whether a member's store was inherited or given up.
func (t *Table) Released(id string) bool { return t.member(id).Has(Released) }

// Dead reports whether a member has given up its share of the limits.
func (t *Table) Dead(id string) bool { return id != t.ID && t.member(id).Has(Dead) }

// Lacks reports whether the lookup of a job can do without a present or former member.
func (t *Table) Lacks(member string, id job.ID) bool {
	e := t.member(member)
	return !e.MayHold(Jobs) && !e.mayHave(id) && (e.Has(Dead) || !t.among(t.Members.PeerIDs(), e))
}

// TakenOverWithin reports whether the takeover of any node has finished within d.
func (t *Table) TakenOverWithin(d time.Duration) bool {
	return slices.ContainsFunc(t.others(), func(e Entry) bool { return e.Has(TakenOver) && time.Since(time.UnixMilli(e.EvidenceAt)) < d })
}

// ExpectsPeers reports whether another member may be running.
func (t *Table) ExpectsPeers() bool {
	return slices.ContainsFunc(t.members(), func(e Entry) bool { return !e.Leaving })
}

// Departures returns when the former members that may have transcripts have left.
func (t *Table) Departures() map[string]time.Time {
	present, left := t.Members.PeerIDs(), make(map[string]time.Time)
	for _, e := range t.members() {
		if !t.among(present, e) && (!e.Stopped || e.MayHold(Transcripts)) {
			left[e.ID] = time.UnixMilli(cmp.Or(e.LeftAt, time.Now().UnixMilli()))
		}
	}
	return left
}

// AcceptedInRegion reports whether a node of this region has created a job's ID, and no node of another region can have.
func (t *Table) AcceptedInRegion(id job.ID) bool {
	creators := slices.DeleteFunc(t.others(), func(e Entry) bool { return job.TagOf(e.ID) != id.NodeTag() })
	known := len(creators) > 0 || job.TagOf(t.ID) == id.NodeTag()
	return known && !slices.ContainsFunc(creators, func(e Entry) bool { return e.Region != t.Region })
}

// CheckAbsent returns a fault if a former member, or a node of a region that is asleep, may have a job.
func (t *Table) CheckAbsent(ctx context.Context, id job.ID, asleep func(region string) bool) error {
	if !t.Learned(ctx) {
		return &fault.Error{
			Kind: fault.Unavailable, Detail: "the node does not know its cluster yet", RetryAfter: time.Second,
		}
	}
	present := t.Members.PeerIDs()
	alone := len(present) == 0 && id.NodeTag() != job.TagOf(t.ID)
	for _, e := range t.others() {
		former := t.Cluster != nil && e.Region == t.Region && !t.among(present, e)
		cutOff := former && alone && !e.Leaving && e.MayHold(Jobs) // this node may be, from members that it has never seen
		if cutOff || e.mayHave(id) && (former || e.Region != t.Region && asleep(e.Region)) {
			return &fault.Error{Kind: fault.Unavailable, Detail: "node " + e.ID + " may have job " + id.String() + ", and is away", RetryAfter: time.Second}
		}
	}
	return nil
}
