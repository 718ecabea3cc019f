package handoff

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// slowPeerWait is how long the first pass waits for a peer's busy sender before it marks the peer as slow. It is short compared with
// the shutdown timeout.
const slowPeerWait = 250 * time.Millisecond

// peerWorker batches and sends the jobs for one peer during a pass. Its sender goroutine uses only peer, out and down.
type peerWorker struct {
	peer  Peer
	work  []store.Handed // the batch being filled
	bytes int
	slow  bool // the peer's remaining jobs are left to the next pass
	out   chan []store.Handed
	down  atomic.Bool // the peer accepts no more jobs in this pass

	leaving leavingQueues // only in a Move
}

// startWorker starts the sender for a peer, which first resends the in-doubt jobs. It sends one batch at a time, so that each tenant
// queue keeps its order.
func (p *pass) startWorker(ctx context.Context, peer Peer, doubt []store.Handed) *peerWorker {
	w := &peerWorker{peer: peer, out: make(chan []store.Handed)}
	p.workers[peer] = w
	p.all.Go(func() {
		p.resend(ctx, w, doubt)
		for work := range w.out {
			p.offer(ctx, w, work)
		}
	})
	return w
}

// put adds a job to a worker's batch. It returns false if the peer is slow.
func (p *pass) put(w *peerWorker, h store.Handed) bool {
	size := encodedSize(h)
	if w.slow || w.isFull(size, p.giver) && !p.flush(w) {
		return false
	}
	w.work, w.bytes = append(w.work, h), w.bytes+size
	return true
}

// isFull reports whether the current batch has no room for a job of the given size.
func (w *peerWorker) isFull(size int, g *Giver) bool {
	return len(w.work) > 0 && (len(w.work) >= g.BatchJobs || w.bytes+size > g.BatchBytes)
}

// flush passes a worker's batch to its sender. It returns false if the peer is slow.
func (p *pass) flush(w *peerWorker) bool {
	var timeout <-chan time.Time
	if p.first {
		timeout = time.After(slowPeerWait)
	}
	select {
	case w.out <- w.work:
	case <-timeout:
		w.slow = true
		p.add(0, len(w.work), 0, len(w.work))
	}
	w.work, w.bytes = nil, 0
	return !w.slow
}

// stop sends the last batch and stops the sender.
func (w *peerWorker) stop() {
	if len(w.work) > 0 {
		w.out <- w.work
	}
	close(w.out)
}

// offer marks a batch as offered in the store and delivers it, unless the peer is down or ctx is done.
func (p *pass) offer(ctx context.Context, w *peerWorker, work []store.Handed) {
	if w.down.Load() || ctx.Err() != nil {
		p.add(0, len(work), 0, len(work))
		return
	}
	g := p.giver
	taken, err := g.Store.Offer(ctx, w.peer.ID, work)
	if err != nil {
		w.down.Store(true)
		g.Logger.ErrorContext(ctx, "failed to mark jobs as offered", "peer", w.peer.ID, "jobs", len(work), "error", err)
		g.keep(ctx, w.peer.ID, work)
		p.add(0, len(work), 0, len(work))
		return
	}
	p.add(0, len(work)-len(taken), 0, len(work)-len(taken))
	if len(taken) > 0 {
		p.deliver(ctx, w, taken, true)
	}
}

// resend sends in-doubt jobs again. Even a peer that accepts no new jobs reports which of them it already has.
func (p *pass) resend(ctx context.Context, w *peerWorker, work []store.Handed) {
	for known := true; known && len(work) > 0 && ctx.Err() == nil; {
		n := p.giver.batchLen(work)
		known = p.deliver(ctx, w, work[:n], false)
		work = work[n:]
	}
	p.add(0, 0, len(work), len(work))
}

// batchLen returns how many of the leading jobs fit into one batch. The result is at least 1.
func (g *Giver) batchLen(work []store.Handed) int {
	n, bytes := 1, encodedSize(work[0])
	for n < min(len(work), g.BatchJobs) && bytes+encodedSize(work[n]) <= g.BatchBytes {
		bytes += encodedSize(work[n])
		n++
	}
	return n
}
