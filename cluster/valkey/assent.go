package valkey

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// This file implements the assent protocol. During a Valkey outage, a node asks the other members whether it may keep serving.

const (
	// assentInterval is how often the other members are asked. It is short enough to reach a member while that member shuts down.
	assentInterval = 250 * time.Millisecond
	// assentTimeout bounds the wait for their responses.
	assentTimeout = time.Second
)

// runAssentLoop requests the other members' assent whenever the lease needs it, until ctx is canceled.
func (v *View) runAssentLoop(ctx context.Context) {
	if v.cfg.Ask == nil {
		return
	}
	ctxtime.Every(ctx, assentInterval, func(ctx context.Context) {
		if v.lease.needsAssent(time.Now()) {
			v.collectAssents(ctx)
		}
		v.updateStale(time.Now())
	})
}

// collectAssents asks every member that could take over this node's tenants. It extends the lease if all respond and none
// objects.
func (v *View) collectAssents(ctx context.Context) {
	asked := time.Now()
	ctx, cancel := context.WithTimeout(ctx, assentTimeout)
	defer cancel()
	r := v.Board.Roster()
	votes := make([]cluster.Assent, len(r.Members))
	var all sync.WaitGroup
	for i, m := range r.Members {
		if m.ID == r.Self.ID || m.State != cluster.Active {
			votes[i] = cluster.Left
		} else {
			all.Go(func() { votes[i] = v.askOne(ctx, m) })
		}
	}
	all.Wait()
	if !slices.Contains(votes, cluster.Objected) && !slices.Contains(votes, "") {
		v.lease.extend(asked)
	}
}

// askOne returns one member's vote, or "" if the vote is unknown. A member that has voted Left keeps that vote once it stops
// responding. A refused connection counts for this round only, because the next process on that port may reach Valkey.
func (v *View) askOne(ctx context.Context, m cluster.Member) cluster.Assent {
	vote, err := v.cfg.Ask(ctx, m)
	switch _, left := v.left.Load(m.ID); {
	case err != nil && left:
		return cluster.Left
	case err != nil:
		v.cfg.Logger.DebugContext(ctx, "assent request failed", "member", m.ID, "error", err)
		return ""
	case vote == cluster.Refused:
	case vote == cluster.Left:
		v.left.Store(m.ID, nil)
	default:
		v.left.Delete(m.ID)
	}
	return vote
}

// Assent returns this node's vote for a member that cannot reach Valkey.
func (v *View) Assent() cluster.Assent {
	switch {
	case v.Board.Roster().Self.State != cluster.Active:
		return cluster.Left
	case v.lease.promise(time.Now()):
		return cluster.Assented
	default:
		return cluster.Objected
	}
}

// updateStale sets Roster.Stale while the node serves without Valkey, and logs when that period begins and ends.
func (v *View) updateStale(now time.Time) {
	var since, before time.Time
	if v.lease.state(now) == leaseFrozen {
		since = v.lease.lastRenewal()
	}
	if v.Board.Roster().Stale.Equal(since) {
		return
	}
	v.Edit(func(r *cluster.Roster) { before, r.Stale = r.Stale, since })
	switch {
	case before.Equal(since): // another goroutine has already made and logged this change
	case before.IsZero():
		v.cfg.Logger.Warn("no node can reach valkey; serving with stale membership", "since", since, "error", v.lastError())
	case since.IsZero():
		v.cfg.Logger.Info("no longer serving with stale membership", "seconds", int(now.Sub(before).Seconds()))
	}
}
