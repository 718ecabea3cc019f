package membership

import (
	"context"
	"iter"
	"log/slog"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// SelfID returns this node's ID.
func (c *Cluster) SelfID() string { return c.cfg.SelfID }

// OwnerOfFinished returns the ID of the member that would get the next job of a job's tenant, or "" if that is this
// node or unknown. It makes no assignment in Valkey, because finished jobs must not count against a member's capacity.
func (c *Cluster) OwnerOfFinished(ctx context.Context, j *job.Job) string {
	if c.IsAssigned(j) && j.Request.Scope != job.ScopeShared {
		switch id, err := c.source.assignments.Assigned(ctx, c.routingKeyOf(j)); {
		case err != nil, id == c.cfg.SelfID:
			return ""
		case id != "":
			return id
		}
	}
	owner, _ := c.RankedOwner(ctx, j)
	return owner.ID
}

// ImportWith replaces the store as the receiver of finished jobs. It must be called before the node serves.
func (h *Handoff) ImportWith(importer handoff.Importer) {
	if h.receiver.Copies != nil {
		h.receiver.Copies = announcingImporter{importer, h.announce}
	}
}

// SendFinished copies finished jobs to a member while the node serves, and returns how many it has stored.
func (h *Handoff) SendFinished(ctx context.Context, member string, jobs iter.Seq2[store.Handed, error]) int {
	peer, ok := h.sender.Peers.Member(member)
	cfg := h.sender.GiverConfig
	cfg.Copied = nil                           // a stop must copy the jobs that are still here
	cfg.Logger = slog.New(slog.DiscardHandler) // the jobs stay available, and the caller counts them
	cfg.Finished = func(context.Context) iter.Seq2[store.Handed, error] { return jobs }
	cfg.Recipient = func(_ context.Context, _ *job.Job, failed []string) (handoff.Peer, bool) {
		return peer, ok && len(failed) == 0
	}
	sender, err := handoff.NewGiver(cfg)
	if err != nil {
		return 0
	}
	h.moves.mover.MarkMoving()
	defer h.moves.mover.MarkMoving()
	return sender.CopyFinished(ctx)
}
