package membership

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// CutOff reports whether only other members can connect to a target.
func (c *Cluster) CutOff(target string) bool { return c.cfg.Reach.CutOff(target) }

// Chooser returns the peer to which work moves, or false if it stays.
type Chooser func(context.Context, store.Handed) (handoff.Peer, bool)

// MoveFunc hands off work while the node serves, and returns how much has left.
type MoveFunc func(context.Context, Chooser) int

// moveCutOff hands off the work that only peers can deliver, and returns how much has left.
func (h *Handoff) moveCutOff(ctx context.Context) int {
	m := h.moves
	m.choose = m.peerThatConnects
	return h.move(ctx, m)
}

// moveToOwners is the MoveFunc of HandoffConfig.Rebalance.
func (h *Handoff) moveToOwners(ctx context.Context, choose Chooser) int {
	m := h.moves
	m.choose, m.returns = choose, true
	return h.move(ctx, m)
}

func (h *Handoff) move(ctx context.Context, m moves) int {
	report, err := h.sender.Move(ctx, m)
	if err != nil && ctx.Err() == nil {
		h.logger.Error("handoff failed", "error", err)
	}
	if report.Doubt > 0 {
		chans.Notify(h.doubts)
	}
	return report.Handed
}

// moves is the argument of handoff.Giver.Move.
type moves struct {
	*agenda.Agenda
	store.Jobs
	successors
	mover   *reach.Mover
	choose  Chooser
	returns bool
}

func (m moves) Destination(ctx context.Context, h store.Handed) (handoff.Peer, bool) {
	return m.choose(ctx, h)
}

func (m moves) Returns() bool { return m.returns }

// TryLock also marks the node as moving work, because the job is about to be sent.
func (m moves) TryLock(id job.ID) bool {
	m.mover.MarkMoving()
	return m.Agenda.TryLock(id)
}

// peerThatConnects returns the best owner among the peers that can take the work. The tenant's new jobs go there too.
func (m moves) peerThatConnects(ctx context.Context, h store.Handed) (handoff.Peer, bool) {
	able := m.mover.PeersFor(h)
	if able == nil {
		return handoff.Peer{}, false
	}
	unable := slices.DeleteFunc(m.cluster.PeerIDs(), func(id string) bool { return slices.Contains(able, id) })
	return m.copyRecipient(ctx, h.Job, append(unable, m.cluster.cfg.SelfID))
}
