package handoff

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// movedHeader marks a batch of Move.
const movedHeader = "X-Aqueduct-Moved"

// moveKey marks the context of Move.
type moveKey struct{}

// mover chooses the work for Move, and keeps the rest of the node away from it.
type mover interface {
	// Destination returns the peer for work, or false if the work stays.
	Destination(ctx context.Context, h store.Handed) (Peer, bool)
	// TryLock keeps the scheduler and cancellations from changing a job until Unlock.
	TryLock(id job.ID) bool
	Unlock(id job.ID)
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
	// Returns reports whether the work goes back to its owners. They treat it like that of a Drain, and skip TakerConfig.Moved.
	Returns() bool
}

// Move hands off some waiting work while the node keeps serving. It sends one batch at a time, so that each tenant queue keeps its
// order. The caller must run Resume if the report has jobs in doubt. Move returns an error only if the store cannot be read.
func (g *Giver) Move(ctx context.Context, m mover) (r Report, _ error) {
	defer g.lock()()
	if !m.Returns() {
		ctx = context.WithValue(ctx, moveKey{}, true)
	}
	p := newPass(g, new(peerSet))
	p.serving = true
	defer func() {
		for _, w := range p.workers {
			w.leaving.release(tenantQueue{})
		}
		if r = (Report{Handed: p.handed, Left: p.left, Doubt: p.doubt}); r.Doubt > 0 {
			g.doubtAt = time.Now()
		}
	}()
	for h, err := range g.Unfinished(ctx) {
		if err != nil {
			return r, err
		}
		peer, ok := m.Destination(ctx, h)
		if !ok || withheld(h) {
			continue
		}
		w := p.workers[peer]
		if w == nil {
			w = &peerWorker{peer: peer, leaving: make(leavingQueues)}
			p.workers[peer] = w
		}
		size := encodedSize(h)
		if w.isFull(size, g) {
			p.moveBatch(ctx, w, m)
			w.leaving.release(g.Lines.tenantQueueOf(h))
		}
		w.work, w.bytes = append(w.work, h), w.bytes+size
	}
	for _, w := range p.workers {
		p.moveBatch(ctx, w, m)
	}
	return r, nil
}

// moveBatch offers and delivers a worker's batch. As after a restart, no queue counts a job while it is offered.
func (p *pass) moveBatch(ctx context.Context, w *peerWorker, m mover) {
	g := p.giver
	var work []store.Handed
	for _, h := range w.work {
		if w.down.Load() || !m.TryLock(h.Job.ID) {
			continue
		}
		defer m.Unlock(h.Job.ID) //nolint:revive // a cancellation waits for the verdict, and then finds the job's node
		w.leaving.add(g.Lines.tenantQueueOf(h))
		if now, err := m.Get(ctx, h.Job.ID); err == nil && h.Stands(now) && !g.Holds.has(h.Job.ID) && g.Lines.withdraw(h) {
			work = append(work, h)
		}
	}
	if w.work, w.bytes = nil, 0; len(work) == 0 {
		return
	}
	offered, err := g.Store.Offer(ctx, w.peer.ID, work)
	if err != nil {
		w.down.Store(true)
		g.Logger.ErrorContext(ctx, "failed to mark jobs as offered", "peer", w.peer.ID, "jobs", len(work), "error", err)
	}
	var stay []store.Handed
	for _, h := range work {
		switch {
		case slices.ContainsFunc(offered, func(o store.Handed) bool { return o.Job.ID == h.Job.ID }):
			g.Lines.Release(h)
		case err != nil || h.DueAt() == 0:
			g.Lines.Release(h)
			stay = append(stay, h)
		}
	}
	for kept := len(stay) == 0; !kept; {
		kept = p.keep(ctx, w.peer.ID, stay) || ctx.Err() != nil
	}
	if len(offered) > 0 {
		p.deliver(ctx, w, offered, true)
	}
}
