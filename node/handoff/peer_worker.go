package handoff

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// senders is the number of concurrent batches per peer: one is in transit while the peer stores the other.
	senders = 2
	// slowPeerWait is how long a pass waits for a peer's busy senders before it marks the peer as slow. It is longer than a typical
	// batch takes and short compared with the shutdown timeout.
	slowPeerWait = 250 * time.Millisecond
)

// peerWorker batches and sends the jobs for one peer during a pass. The sender goroutines use only peer, out, down and older.
type peerWorker struct {
	peer  Peer
	work  []store.Handed // the batch being filled
	bytes int
	slow  bool // the pass no longer waits for the senders
	out   chan []store.Handed
	down  atomic.Bool // the peer accepts no more jobs in this pass
	older atomic.Bool // the peer runs an older build
}

// startWorker starts the senders for a peer. They send new batches only after the peer's in-doubt jobs have been resent.
func (p *pass) startWorker(ctx context.Context, peer Peer, doubt []store.Handed) *peerWorker {
	w := &peerWorker{peer: peer, out: make(chan []store.Handed)}
	p.workers[peer] = w
	asked := make(chan struct{})
	p.all.Go(func() {
		defer close(asked)
		p.resend(ctx, w, doubt)
	})
	for range senders {
		p.all.Go(func() {
			<-asked
			for work := range w.out {
				p.offer(ctx, w, work)
			}
		})
	}
	return w
}

// put adds a job to the current batch. It returns false if that batch is full and all senders are busy.
func (w *peerWorker) put(h store.Handed, g *Giver) bool {
	size := encodedSize(h)
	if w.isFull(size, g) && !w.flush() {
		return false
	}
	w.work, w.bytes = append(w.work, h), w.bytes+size
	return true
}

// isFull reports whether the current batch has no room for a job of the given size.
func (w *peerWorker) isFull(size int, g *Giver) bool {
	return len(w.work) > 0 && (len(w.work) >= g.BatchJobs || w.bytes+size > g.BatchBytes)
}

// flush passes the current batch to a sender. It returns false if no sender becomes free.
func (w *peerWorker) flush() bool {
	select {
	case w.out <- w.work:
		w.work, w.bytes = nil, 0
		return true
	default:
	}
	if w.slow {
		return false
	}
	timer := time.NewTimer(slowPeerWait)
	defer timer.Stop()
	select {
	case w.out <- w.work:
		w.work, w.bytes = nil, 0
		return true
	case <-timer.C:
		w.slow = true
		return false
	}
}

// stopWorker flushes the last batch and stops the senders. For a slow peer with busy senders, it leaves the batch to the next pass.
func (p *pass) stopWorker(w *peerWorker) {
	defer close(w.out)
	switch {
	case len(w.work) == 0:
	case w.slow:
		if left := len(w.work); !w.flush() {
			p.add(0, left, 0, left)
		}
	default:
		w.out <- w.work
	}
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
