// Package keyorder keeps the jobs of an order key in order when they are on several nodes.
//
// The invariant is that a node releases a job only after it has seen that no earlier job of the key is unfinished anywhere: on a
// member, or among the copies in Valkey. A new job is numbered after all of those. A job counts as unfinished until its outcome is as
// durable as its acceptance, so a crash can repeat only the current job.
//
// The reason is that a key cannot be kept on one node. A handoff or a takeover moves 10,000 jobs in many steps and may stop after
// any, and a call goes to the owner of its route instead of its user. With this rule, no code that places or moves jobs needs to
// keep their order. See docs/internals/cluster.md.
package keyorder

import (
	"context"
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Gate implements ordering.Peers.
type Gate struct {
	// Members is nil without a cluster. Ready returns a fault until the node knows that cluster.
	Members *keylookup.Service
	Ready   func() error
	// Order is required with Members.
	Order *ordering.Sequencer
	// Copies is nil without replication, and Valkey unless the copies are there.
	Copies *replication.Replicator
	Valkey *replication.Valkey
}

// MayAccept implements ordering.Peers. An absent member does not reject the job, because MayStart holds it.
func (g Gate) MayAccept(ctx context.Context, j *job.Job) (ordering.Span, error) {
	found, err := g.find(ctx, keylookup.OrderQuery{Key: j.Request.OrderHash()})
	if errors.Is(err, keylookup.ErrAbsent) {
		j.OrderHeld = true
		found.LastSeq = max(found.LastSeq, g.Members.LatestClock()) // the member has numbered its jobs by a clock
		err = nil
	}
	return found.Span, err
}

// MayAdvance implements ordering.Peers.
func (g Gate) MayAdvance(ctx context.Context, _ job.OrderHash, ended []job.ID) bool {
	return g.Copies == nil || g.Copies.ConfirmOutcomes(ctx, ended)
}

// MayStart implements ordering.Peers.
func (g Gate) MayStart(ctx context.Context, first store.OrderEntry) (waitsFor job.ID, ok bool) {
	next := ordering.Position{Seq: first.Seq, ID: first.ID}
	found, err := g.find(ctx, keylookup.OrderQuery{Key: first.Key, Next: next})
	if found.First.Before(next) {
		g.Order.Watch(first.Key, "", found.Holder, g.Members.OrderChanges)
		return found.First.ID, false
	}
	return job.ID{}, err == nil
}

// find returns the key's jobs in Valkey and on the other members. It returns a fault if there may be more.
func (g Gate) find(ctx context.Context, q keylookup.OrderQuery) (found ordering.Part, err error) {
	if g.Valkey != nil {
		found, err = g.Valkey.Ordered(ctx, q.Key, q.Next.ID)
		if q.WithoutValkey = err != nil; q.WithoutValkey && g.Copies.Restoring() {
			return found, err
		}
	} else if g.Copies != nil && g.Copies.Restoring() {
		return found, fmt.Errorf("%w: %w", keylookup.ErrAbsent,
			fault.New(fault.Unavailable, "the node may have earlier jobs with this order_key, and is restoring them"))
	}
	if g.Members == nil {
		return found, nil
	}
	if err := g.Ready(); err != nil {
		return found, err
	}
	onMembers, err := g.Members.FindOrdered(ctx, q)
	found.Add(onMembers)
	return found, err
}
