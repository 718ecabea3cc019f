// Package routeowner chooses the one node of a cluster that schedules all calls to a pool, a web service or an inference server.
// That node alone sees the target's quotas, slots, prompt caches and waiting users, so nodes share none of that state.
//
// A node claims a target when it gets work for it. The owner is the available member with the oldest claim, or the best-ranked one if
// there is no claim. A target in use therefore stays with its queue, its batches and what its owner has learned, also when a better-ranked
// node starts. Claims travel with the probes of package keylookup.
//
// Nothing depends on there being only one owner: key lookups prevent duplicate jobs, and leases keep the total within the limits.
//
// A route has an owner if it has an API key, limits of its own, or one of the settings pool, listen, api: http, max_concurrent:
// auto and users. On any other route, a call goes to its user's owner. A claim ends after five idle minutes. The next owner must
// learn the quotas and the contents of the prompt caches again.
//
// # Calls that bypass the owner
//
// While no member reports a limit, each node sends plain calls and web requests straight to the backend. max_concurrent: auto
// counts as no limit while the backend keeps up. These calls still go through the owner:
//
//   - All calls of a route with a fixed limit, users, API keys, or a backend to spill to.
//   - All calls of a route whose backend has reported a quota or a limit, or has rate-limited a call in the last ten minutes.
//   - Model calls, and calls that a repeat can join: those with an idempotency key, and those of a route with resume_for.
//   - MCP's sessions, and its other requests if the route can reach several servers.
//   - Chats with replay, and calls that are not web requests, if each machine has its own backend at localhost.
//
// Reports travel with the probes, which takes about 2 s. A node that gets a rejection acts at once, because each node would
// otherwise search for the backend's limit on its own. It forwards new calls, and moves those that wait, unless they came through a
// route's own port. They carry their wait in X-Aquifer-Waited-Ms, so that max_wait does not start again.
//
// An upload is not forwarded, because a signature covers the whole body. The node sends it within its own share of the route's
// slots. If it has none, it holds a slot at the owner through /internal/slot/. A node also sends calls itself once too many are on
// their way to the owner: 2,048, or 128 MB of bodies, with a memory limit of 1 GB. More memory raises both, the calls up to 10,000.
package routeowner

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
)

// claimTTL is how long an owner's claim outlasts its work. Providers keep a cached prompt for about as long.
const claimTTL = 5 * time.Minute

// Report is a node's state, as it sends it to its peers.
type Report struct {
	// Unavailable means that the node is draining, has no memory or disk space for more calls, or leaves them to a peer while it is Learning.
	Unavailable bool `json:"unavailable,omitempty"`
	// Learning means that the node does not know its share of the limits yet, and so can send almost nothing.
	Learning bool `json:"learning,omitempty"`
	// Draining means that the node is shutting down, and may still run calls.
	Draining bool `json:"draining,omitempty"`
	// Orphans means that the node keeps calls for their clients' retries.
	Orphans bool `json:"orphans,omitempty"`
	// DividesTotals is always set. Without it, v0.13.0 stops dividing the limits that lack shared: true.
	DividesTotals bool `json:"divides_totals,omitempty"`
	// Unreachable marks the report that stands in for that of a peer whose probe has failed.
	Unreachable bool `json:"-"`
	// Claims holds the start of each claim by target, in Unix ms. All nodes compare the same numbers, so clocks need not agree.
	Claims map[string]int64 `json:"claims,omitempty"`
	// Loads is what the node reports to other regions. Its peers pass that on for the routes that it owns.
	Loads hop.Loads `json:"loads,omitempty"`
	// Bases holds what limits the plain calls of each route. A route without an entry needs its owner.
	Bases map[string]congestion.Basis `json:"bases,omitempty"`
	// Learned holds the latest that any member has learned about each backend of plain calls.
	Learned map[string]congestion.Learned `json:"learned,omitempty"`
}

// Config configures a Table.
type Config struct {
	SelfID string
	// Unavailable reports whether this node is draining or full.
	Unavailable func() bool
	// Learning returns this node's Report.Learning. It may be nil.
	Learning func() bool
	// Loads returns this node's Report.Loads. It is nil without regions.
	Loads func() hop.Loads
	// Bases returns this node's Report.Bases. It may be nil.
	Bases func() map[string]congestion.Basis
	// MergeLearned takes a peer's Report.Learned or nil, and returns this node's. It may be nil.
	MergeLearned func(map[string]congestion.Learned) map[string]congestion.Learned
	// HasOrphans returns this node's Report.Orphans. It may be nil.
	HasOrphans func() bool
	// HasWork reports whether this node has unfinished jobs for a target.
	HasWork func(target string) bool
}

// Table holds the claims of this node and the reports of its peers. It is safe for concurrent use.
type Table struct {
	cfg Config

	mu     sync.Mutex         // guards the fields below
	claims map[string]claim   // by target
	peers  map[string]*Report // by ID
	joined bool               // Joining has found no peer to wait for
}

type claim struct{ since, usedAt time.Time }

// New returns an empty Table.
func New(c Config) *Table {
	return &Table{cfg: c, claims: make(map[string]claim), peers: make(map[string]*Report)}
}

// Claim records that this node has got work for a target.
func (t *Table) Claim(target string, now time.Time) { t.ClaimSince(target, now, now) }

// ClaimSince is Claim for work that began earlier.
func (t *Table) ClaimSince(target string, since, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, claimed := t.claims[target]
	if !claimed || since.Before(c.since) {
		c.since = since
	}
	c.usedAt = now
	t.claims[target] = c
}

// Owned returns the claimed targets for which isOwner is true. It ends the claim on any other target as soon as the node has no work
// for it, so that one stray call does not make the node the next owner. The node must call Owned regularly.
func (t *Table) Owned(isOwner func(target string) bool, now time.Time) (owned []string) {
	t.mu.Lock()
	claims := maps.Clone(t.claims)
	t.mu.Unlock()
	for target, c := range claims {
		owns := isOwner(target)
		switch {
		case t.cfg.HasWork(target):
			t.Claim(target, now)
		case !owns, now.Sub(c.usedAt) >= claimTTL:
			t.release(target)
			continue
		}
		if owns {
			owned = append(owned, target)
		}
	}
	return owned
}

func (t *Table) release(target string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.claims, target)
}

// Report returns this node's report.
func (t *Table) Report() *Report {
	r := &Report{Unavailable: t.unavailable(), Learning: t.learning(), Claims: make(map[string]int64)}
	r.DividesTotals = true
	r.Orphans = t.cfg.HasOrphans != nil && t.cfg.HasOrphans()
	if t.cfg.Loads != nil {
		r.Loads = t.cfg.Loads()
	}
	if t.cfg.Bases != nil {
		r.Bases = t.cfg.Bases()
	}
	if t.cfg.MergeLearned != nil {
		r.Learned = t.cfg.MergeLearned(nil)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for target, c := range t.claims {
		r.Claims[target] = c.since.UnixMilli()
	}
	return r
}

// Observe records the report of a peer.
func (t *Table) Observe(id string, r *Report) {
	if t.cfg.MergeLearned != nil {
		t.cfg.MergeLearned(r.Learned)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.peers[id] = r
}

// Forget removes the report of a former member.
func (t *Table) Forget(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.peers, id)
}

// PingsAlone reports whether nothing has lately limited a route's plain calls, at any member that responds. own is this node's basis.
func (t *Table) PingsAlone(route string, own congestion.Basis) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	basis := own
	for _, r := range t.peers {
		if !r.Unreachable {
			basis = max(basis, basisIn(r.Bases, route))
		}
	}
	return basis == congestion.PingsAlone
}

func basisIn(bases map[string]congestion.Basis, route string) congestion.Basis {
	if basis, ok := bases[route]; ok {
		return basis
	}
	return congestion.OtherLimit
}

// AnyAvailable reports whether one of the given peers can take calls.
func (t *Table) AnyAvailable(ids []string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(ids, func(id string) bool { return t.peers[id] == nil || !t.peers[id].Unavailable })
}

// MayHaveOrphan reports whether a peer responds and may keep a call for its client's retry. target is "" for a route without an owner.
// likely means that this node has a reason of its own to ask, which can be newer than the peer's report.
func (t *Table) MayHaveOrphan(id, target string, likely bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.peers[id]
	if r == nil || r.Unreachable {
		return false
	}
	hadCalls := target != "" && (r.Orphans || r.Claims[target] != 0)
	return likely || r.Draining || hadCalls
}

// StateOf returns the state of a peer according to its latest probe.
func (t *Table) StateOf(id string) cluster.State {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch r := t.peers[id]; {
	case r != nil && r.Unreachable:
		return cluster.Offline
	case r != nil && r.Draining:
		return cluster.Draining
	}
	return cluster.Active
}

// ProbeFailed reports whether the latest probe of a peer has failed.
func (t *Table) ProbeFailed(id string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.peers[id]
	return r != nil && r.Unreachable
}

// Loads returns the latest Report.Loads of a peer, or nil. The caller must not modify it.
func (t *Table) Loads(id string) hop.Loads {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.peers[id]; r != nil {
		return r.Loads
	}
	return nil
}

// Choose returns the owner of a target among the ranked members, or false if none is available.
func (t *Table) Choose(target string, ranked []cluster.Member) (owner cluster.Member, ok bool) {
	selfAvailable := !t.unavailable()
	t.mu.Lock()
	defer t.mu.Unlock()
	var oldest int64 // the start of the owner's claim, or 0
	for _, m := range ranked {
		since, available := t.peerClaim(m.ID, target)
		if m.ID == t.cfg.SelfID {
			since, available = t.ownClaim(target), selfAvailable
		}
		older := since != 0 && (oldest == 0 || since < oldest)
		if available && (!ok || older) {
			owner, oldest, ok = m, since, true
		}
	}
	return owner, ok
}

// peerClaim returns the start of a peer's claim, or 0. A peer that has not been probed yet counts as available.
func (t *Table) peerClaim(id, target string) (since int64, available bool) {
	if r := t.peers[id]; r != nil {
		return r.Claims[target], !r.Unavailable
	}
	return 0, true
}

func (t *Table) ownClaim(target string) int64 {
	if c, claimed := t.claims[target]; claimed {
		return c.since.UnixMilli()
	}
	return 0
}
