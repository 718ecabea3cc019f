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
	if w.WebhookAt != 0 {
		return s.Webhook.DeliveredAt > w.WebhookAt
	}
	return s.State.Phase().Ended() && !s.Job.Voided(s.State)
}

// doneHere returns the IDs of the work that is done according to the local store.
func (r *Replicator) doneHere(ctx context.Context, work []pendingWork) (ids []string) {
	for _, w := range work {
		id, _ := job.ParseID(w.ID) // no job has the zero ID
		if s, err := r.cfg.Local.Get(ctx, id); err == nil && w.doneIn(s) {
			ids = append(ids, w.ID)
		}
	}
	return ids
}

// passOnDone moves the copies whose work a peer has done to that peer's inbox, and returns the others.
func (r *Replicator) passOnDone(ctx context.Context, copies []Copy, silent map[string]bool) ([]Copy, error) {
	var work []pendingWork
	for _, c := range copies {
		if !c.Finished() {
			work = append(work, c.pending())
		}
	}
	if len(work) == 0 || r.node.Peers == nil {
		return copies, nil
	}
	doneAt, err := r.doneAtPeers(ctx, work, silent)
	if err != nil {
		return nil, err
	}
	for peer, ids := range doneAt {
		var done []store.Handed
		var rest []Copy
		for _, c := range copies {
			if slices.Contains(ids, c.Job.ID.String()) {
				done = append(done, c.Handed)
			} else {
				rest = append(rest, c)
			}
		}
		if err := r.passOn(ctx, peer, done); err != nil {
			return nil, err
		}
		copies = rest
	}
	return copies, ctx.Err()
}

// doneAtPeers returns the IDs of the work that each peer has done. It skips the peers in silent, and adds those that do not
// respond, so that a peer that hangs delays only one page of an inbox.
func (r *Replicator) doneAtPeers(ctx context.Context, work []pendingWork, silent map[string]bool) (map[string][]string, error) {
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
	done := make(map[string][]string)
	for i, peer := range peers {
		if responses[i] == nil {
			silent[peer.ID] = true
		} else if len(responses[i].Done) > 0 {
			done[peer.ID] = responses[i].Done
		}
	}
	return done, nil
}
