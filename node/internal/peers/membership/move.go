package membership

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/agenda"
	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// CutOff reports whether only other members can connect to a target.
func (c *Cluster) CutOff(target string) bool { return c.cfg.Reach.CutOff(target) }

// move hands off the work that only peers can deliver, and returns how much has left.
func (h *Handoff) move(ctx context.Context) int {
	report, err := h.sender.Move(ctx, h.moves)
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
	mover *reach.Mover
}

// Destination returns the best owner among the peers that can take the work. The tenant's new jobs go there too.
func (m moves) Destination(ctx context.Context, h store.Handed) (handoff.Peer, bool) {
	able := m.mover.PeersFor(h)
	if able == nil {
		return handoff.Peer{}, false
	}
	unable := slices.DeleteFunc(m.cluster.PeerIDs(), func(id string) bool { return slices.Contains(able, id) })
	return m.copyRecipient(ctx, h.Job, append(unable, m.cluster.cfg.SelfID))
}
