package fleetstate

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// firstWait is how long a node that starts looks for a peer. It does not wait for members that are merely silent,
	// because those have often stopped for good.
	firstWait = time.Second
	// unlistedWait is how long it waits for running nodes that it cannot join.
	unlistedWait = 30 * time.Second
	// aloneFor is as long as the census remembers an absent node.
	aloneFor     = 24 * time.Hour
	pollInterval = 10 * time.Millisecond
	// memberInterval is how often a node that has started alone looks for members.
	memberInterval = time.Second
)

// Wait is what a node that has started still waits for, because it may have missed records.
type Wait int

// The waits.
const (
	// NoWait means that the node has caught up, or has nobody to ask.
	NoWait Wait = iota
	// ForUnlisted is the wait for the nodes of Config.Unlisted.
	ForUnlisted
	// ForMembers is the wait for the exchange with members that have appeared after the first one.
	ForMembers
	// ForFirstExchange is the wait of each node that has a cluster or regions.
	ForFirstExchange
)

// catchUp is the state of a node's start.
type catchUp struct {
	startedAt time.Time
	hadPeers  bool          // an earlier process has reached one
	first     chan struct{} // closed after the first exchange
	hurry     chan struct{} // capacity 1; wakes awaitMembers
	// uninformed is set until the node has asked the members. awaitsUnlisted is set while it waits for ForUnlisted.
	uninformed, awaitsUnlisted atomic.Bool
	// reachedAny is set by an exchange with any peer, and reachedInformed by one with a peer that had caught up.
	reachedAny, reachedInformed atomic.Bool
}

func (c *catchUp) start(cfg Config) {
	c.startedAt, c.first, c.hurry = time.Now(), make(chan struct{}), make(chan struct{}, 1)
	if cfg.Members == nil && cfg.Regions == nil {
		close(c.first)
		return
	}
	c.uninformed.Store(true)
}

func (c *catchUp) reached(informed bool) {
	c.reachedAny.Store(true)
	if informed {
		c.reachedInformed.Store(true)
	}
}

// Wait returns what the node waits for. It takes no lock of the Table, so a queue may call it.
func (t *Table) Wait() Wait {
	c := &t.catchUp
	switch {
	case !c.uninformed.Load():
		return NoWait
	case !chans.Poll(c.first):
		return ForFirstExchange
	case c.awaitsUnlisted.Load():
		return ForUnlisted
	case t.cfg.Members != nil && len(t.cfg.Members.PeerIDs()) > 0:
		chans.Notify(c.hurry)
		return ForMembers
	}
	return NoWait
}

// Await returns once the node has asked the peers that it can list, or ctx has ended.
func (t *Table) Await(ctx context.Context) {
	if !t.catchUp.uninformed.Load() {
		return
	}
	chans.Await(ctx, t.catchUp.first)
	for t.Wait() == ForMembers && ctxtime.Sleep(ctx, pollInterval) { //nolint:revive // the condition waits
	}
}

// MayLack reports whether the node has had peers, and has reached none since its start. After aloneFor, they count as
// gone for good.
func (t *Table) MayLack() bool {
	c := &t.catchUp
	standalone := t.cfg.Members == nil && t.cfg.Regions == nil
	return c.hadPeers && !standalone && chans.Poll(c.first) && !c.reachedAny.Load() && time.Since(c.startedAt) < aloneFor
}

// firstExchange gets the records that the node has missed: from the members, or else from the other regions. firstWait
// limits only the search for a peer, so that a long exchange finishes.
func (t *Table) firstExchange(ctx context.Context) {
	c := &t.catchUp
	if chans.Poll(c.first) {
		return
	}
	deadline := time.Now().Add(firstWait)
	mayWait := func() bool { return time.Now().Before(deadline) && ctxtime.Sleep(ctx, pollInterval) }
	asked := t.cfg.Members == nil
	if t.cfg.Members != nil {
		for t.cfg.Members.Ready() != nil && mayWait() { //nolint:revive // the condition waits
		}
		asked = t.askMembers(ctx)
	}
	for t.cfg.Regions != nil && !c.reachedInformed.Load() {
		responses, _ := t.catchUpWith(ctx, t.cfg.Regions, t.region)
		if len(responses) > 0 || t.cfg.Regions.AllAsleep() || !mayWait() {
			break
		}
	}
	t.endWait(asked)
	close(c.first)
	t.cfg.Released()
	if t.MayLack() && ctx.Err() == nil {
		t.cfg.Logger.Warn("reached no other node at startup, so this one may lack pauses, limits and " +
			"stored operations until it does")
	}
}

// askMembers exchanges with all members, and reports whether there was one to ask.
func (t *Table) askMembers(ctx context.Context) bool {
	responses, failed := t.catchUpWith(ctx, t.cfg.Members, t.member)
	return len(responses)+len(failed) > 0
}

// endWait ends the catch-up if the node has asked the members, unless one that it cannot join may have more records.
func (t *Table) endWait(asked bool) {
	c := &t.catchUp
	patient := t.cfg.Members != nil && !c.reachedInformed.Load() && time.Since(c.startedAt) < unlistedWait
	awaits := patient && t.cfg.Unlisted()
	if asked && !awaits {
		c.uninformed.Store(false)
	}
	c.awaitsUnlisted.Store(awaits)
}

// awaitMembers finishes the catch-up of a node that had no member to ask at first.
func (t *Table) awaitMembers(ctx context.Context) {
	c := &t.catchUp
	tick := time.NewTicker(memberInterval)
	defer tick.Stop()
	for c.uninformed.Load() {
		select {
		case <-ctx.Done():
			return
		case <-c.hurry:
		case <-tick.C:
		}
		waited := c.awaitsUnlisted.Load()
		asked := t.askMembers(ctx)
		t.endWait(asked)
		if asked || waited != c.awaitsUnlisted.Load() {
			t.cfg.Released()
		}
	}
}
