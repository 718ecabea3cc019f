package replication

import (
	"context"
	"encoding/json"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Valkey may have lost the outcome of a job whose node has since retired, and has left the finished job with a peer. That peer may
// not have noticed the loss. A node therefore asks its peers before it adopts work, and passes the copy to one that has the outcome.

// pendingWork is the work that a copy has left.
type pendingWork struct {
	ID string `json:"id"`
	// WebhookAt is when the copy was written, in Unix ms, if only its webhook is left.
	WebhookAt int64 `json:"webhook_at,omitzero"`
	// Version is set for a copy at a holder. A handoff changes the copies at two holders, and one of them can miss it.
	// A peer that has this version or a later one has taken the work on.
	Version *int `json:"version,omitzero"`
}

func (c Copy) pending() pendingWork {
	w := pendingWork{ID: c.Job.ID.String()}
	if c.Line() == job.Deliveries {
		w.WebhookAt = c.progress.At
	}
	return w
}

// doneIn reports whether a stored job has done the work. A webhook that was pending after its delivery is a redelivery.
func (w pendingWork) doneIn(s job.Snapshot) bool {
	if w.Version != nil && s.Job.Moves >= *w.Version {
		return true
	}
	if w.WebhookAt != 0 {
		return s.Webhook.DeliveredAt > w.WebhookAt
	}
	return s.State.Phase().Ended() && !s.Job.Voided(s.State)
}

// doneHere returns the IDs of the work that is done according to the local store.
func (r *Replicator) doneHere(ctx context.Context, work []pendingWork) (ids []string) {
	// A node that has offered a job to the dead one still has it, and runs it if that node does not confirm it.
	offered := make(map[string]int)
	if slices.ContainsFunc(work, func(w pendingWork) bool { return w.Version != nil }) {
		for o, err := range r.cfg.Local.Offers(ctx) {
			if err == nil && o.Peer != takenBy {
				offered[o.Job.ID.String()] = o.Job.Moves
			}
		}
	}
	for _, w := range work {
		if moves, ok := offered[w.ID]; ok && w.Version != nil && moves >= *w.Version {
			ids = append(ids, w.ID)
			continue
		}
		id, _ := job.ParseID(w.ID) // no job has the zero ID
		if s, err := r.cfg.Local.Get(ctx, id); err == nil && w.doneIn(s) {
			ids = append(ids, w.ID)
		}
	}
	return ids
}

// withoutDone returns the copies whose work no peer has done or taken on, and the others by the ID of that peer.
func (r *Replicator) withoutDone(
	ctx context.Context, copies []Copy, silent map[string]bool,
) (rest []Copy, atPeers map[string][]store.Handed, _ error) {
	var work []pendingWork
	for _, c := range copies {
		if c.Finished() {
			continue
		}
		w := c.pending()
		if r.shared == nil {
			w.Version = new(c.Job.Moves)
		}
		work = append(work, w)
	}
	if len(work) == 0 || r.node.Peers == nil {
		return copies, nil, nil
	}
	peerOf, err := r.doneAtPeers(ctx, work, silent)
	if err != nil {
		return nil, nil, err
	}
	atPeers = make(map[string][]store.Handed)
	for _, c := range copies {
		if peer := peerOf[c.Job.ID.String()]; peer != "" {
			atPeers[peer] = append(atPeers[peer], c.Handed)
		} else {
			rest = append(rest, c)
		}
	}
	return rest, atPeers, ctx.Err()
}

// doneAtPeers returns the peer that has done each piece of work, by job ID. It skips the peers in silent, and adds those that do not
// respond, so that a peer that hangs delays only one page of an inbox.
func (r *Replicator) doneAtPeers(ctx context.Context, work []pendingWork, silent map[string]bool) (map[string]string, error) {
	peers, err := r.group.Others(ctx)
	if err != nil {
		return nil, err
	}
	peers = slices.DeleteFunc(peers, func(m cluster.Member) bool { return silent[m.ID] })
	body, _ := json.Marshal(query{Work: work}) // a query is always valid JSON
	responses := make([]*running, len(peers))
	var asking errgroup.Group
	for i, peer := range peers {
		asking.Go(func() (err error) {
			responses[i], err = r.ask(ctx, peer, body)
			return err
		})
	}
	if err := asking.Wait(); err != nil {
		return nil, err
	}
	done := make(map[string]string)
	for i, peer := range peers {
		if responses[i] == nil {
			silent[peer.ID] = true
			continue
		}
		for _, id := range responses[i].Done {
			done[id] = peer.ID
		}
	}
	return done, nil
}
