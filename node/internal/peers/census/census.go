// Package census keeps the table of a fleet's nodes, which says which of them may hold work. Searches, filters, drains and reports read it.
//
// A node is present while its cluster lists it. It is then away until evidence clears it, or for 24 hours. Evidence is its final report
// that it holds nothing, a finished takeover, the inheritance of its store, or an operator's command. A stop that has only begun, a
// crashed node's last count and a missing address are none. A later report of the node voids all evidence.
//
// A node that returns with another store has lost what only its former one held. That stays in its entry until an
// operator accepts it: see losses.go.
//
// The table is no failure detector: it decides neither who owns a tenant, nor how long a new job waits for a silent member.
//
// While a node is away, responses say that they are incomplete. A lookup or a cancellation by job ID gets 502 or 503 instead of
// 404, and GET /results names absent_nodes. A filter, a pause or a limit acts on the other nodes and then fails. A region's drain
// does not finish, and a list of batches or files gets 503.
//
// The table has blind spots. If a whole cluster stops and fewer nodes start, those may count the others as away. A node that has
// accepted jobs while all others were down may not count as away. A loss is counted from the node's last report, which lacks the
// jobs of about the last second, and the restore of an old backup is not seen as one.
package census

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// TTL is how long an absent node is remembered. It is the default time that a job may wait.
	TTL  = 24 * time.Hour
	tick = 500 * time.Millisecond
)

// Cluster is the node's cluster.
type Cluster interface {
	AwaitMembers(ctx context.Context)
	Vanished() []string
	PostTo(ctx context.Context, m cluster.Member, path string, body []byte) ([]byte, error)
}

// Table holds the entry of each node. Its fields are set before Load. It is safe for concurrent use.
type Table struct {
	ID, Region string
	// Self returns this node's entry, without its time.
	Self             func() Entry
	Members, Regions exchange.Peers
	Cluster          Cluster // nil without a cluster
	// TakenOver reports whether other nodes have all copies of a member. It is nil without replication.
	TakenOver func(Entry) bool
	// FoundNoCopies reports whether this process has looked for the copies of an earlier one in vain. It may be nil.
	FoundNoCopies func() bool
	// Records keeps the table through a restart. It may be nil.
	Records store.KeyValues
	// Awaited returns the members that order keys wait for. It may be nil, and may be set until Run.
	Awaited func() []string

	learned  chan struct{} // closed once the members have been asked for their tables
	loadedAt time.Time
	outdated bool         // the stored table was older than TTL
	newStore bool         // no table was stored
	saved    []store.Pair // owned by Run

	mu      sync.RWMutex // guards entries
	entries map[nodeName]Entry
}

type nodeName struct{ region, id string }

// Run keeps the table up to date until ctx ends.
func (t *Table) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { t.share(ctx, t.Regions) })
	if t.Cluster != nil {
		t.learn(ctx)
		running.Go(func() { t.share(ctx, t.Members) })
		running.Go(func() { ctxtime.Every(ctx, tick, t.gatherEvidence) })
	}
	close(t.learned)
	var listed []string
	for range ctxtime.Rounds(ctx, tick) {
		listed = t.track(listed)
		t.checkRestored()
		t.save(ctx)
	}
	t.save(context.WithoutCancel(ctx))
	return nil
}

// track records the changes of the member list, and drops expired entries. It returns that list. before is its previous result.
func (t *Table) track(before []string) []string {
	listed, now := t.Members.PeerIDs(), time.Now().UnixMilli()
	var vanished []string
	if t.Cluster != nil {
		vanished = t.Cluster.Vanished()
	}
	for _, id := range listed {
		t.add(Entry{ID: id, Region: t.Region})
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, e := range t.entries {
		switch {
		case t.among(listed, e):
			e.LeftAt, e.Leaving = 0, e.Leaving && e.At != 0
		case e.version() == 0 && t.among(before, e): // it sends no reports, as one of another cluster
			e.LeftAt, e.Leaving = now, !t.among(vanished, e)
		default:
			e.LeftAt = cmp.Or(e.LeftAt, now)
		}
		if t.entries[name] = e; e.LeftAt != 0 && now-e.LeftAt > TTL.Milliseconds() {
			delete(t.entries, name)
		}
	}
	return listed
}

func (t *Table) among(members []string, e Entry) bool {
	return e.Region == t.Region && slices.Contains(members, e.ID)
}

func (t *Table) add(entries ...Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range entries {
		if old, ok := t.entries[nodeName{e.Region, e.ID}]; ok {
			e = merge(old, e)
		}
		t.entries[nodeName{e.Region, e.ID}] = e
	}
}

// stamp dates this node's report. It must outrank all earlier reports and evidence, even if another clock was ahead.
func (t *Table) stamp(own Entry) Entry {
	last := t.member(t.ID)
	own.At = max(time.Now().UnixMilli(), last.At+1, last.EvidenceAt+1)
	t.add(own)
	own.Former = t.member(t.ID).Former
	return own
}

// member returns the entry of a node of this region. That of an unknown node is zero, and may hold anything.
func (t *Table) member(id string) Entry {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.entries[nodeName{t.Region, id}]
}

// others returns the entries of all other nodes, ordered by ID.
func (t *Table) others() []Entry {
	t.mu.RLock()
	entries := slices.Collect(maps.Values(t.entries))
	t.mu.RUnlock()
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Region, b.Region)) })
	return slices.DeleteFunc(entries, t.isSelf)
}

// members returns the entries of the other members, present or not.
func (t *Table) members() []Entry {
	return slices.DeleteFunc(t.others(), func(e Entry) bool { return t.Cluster == nil || e.Region != t.Region })
}

// Entries returns the entries to show and to share, including this node's. A node of another region needs a report, because it may
// have stopped as planned while this one was not running.
func (t *Table) Entries() []Entry {
	unreported := func(e Entry) bool { return e.At == 0 && (t.Cluster == nil || e.Region != t.Region) }
	return append(slices.DeleteFunc(t.others(), unreported), t.stamp(t.Self()))
}
