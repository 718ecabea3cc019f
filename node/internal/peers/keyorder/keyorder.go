// Package keyorder keeps the jobs of an order key in order when they are on several nodes.
//
// The invariant is that a node releases a job only after it has seen that no earlier job of the key is unfinished anywhere: on a
// member, or among the copies in Valkey. A new job is numbered after all of those. A job counts as unfinished until its outcome is as
// durable as its acceptance, so a crash can repeat only the current job.
//
// The reason is that a key cannot be kept on one node. A handoff or a takeover moves 10,000 jobs in many steps and may stop after
// any, and a call goes to the owner of its route instead of its user. With this rule, no code that places or moves jobs needs to
// keep their order.
//
// The search is a key lookup, and the waiting node then follows the node of the earlier job with a long poll. While a member that
// can hold an order key does not respond, that key starts no job. This includes a key whose last job there ended in the previous
// two minutes, because a member that is only cut off may have accepted the next. If no node has that member's summary, all keys
// wait. They wait until the member returns or is taken over, but for at most a minute if it does not replicate, and not at all if
// it has stopped without ordered jobs.
//
// New jobs are accepted meanwhile, and held. They are numbered after the copies in Valkey and after the fastest clock among the
// members, which every lookup carries. A node that has had no contact with the absent member since its own start lacks that
// member's clock. Without Valkey, the order then needs clocks that differ by less than the time between two jobs.
//
// A held job may repeat one that the absent member has, in which case it ends with that job's result (package duplicates). Until it
// starts, a mark in the store has two effects:
//
//   - If a handoff or a takeover brings the original to the same store, the original gets the idempotency key and keeps its place.
//   - The job moves to another region only once no member is absent, and no member has its original.
//
// An ordered call never goes to another region, which could stop responding and run it late.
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
