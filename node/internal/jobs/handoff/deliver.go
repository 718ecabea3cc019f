package handoff

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// deliver sends an offered batch to the worker's peer and records the verdicts. fresh means that the batch was never sent before,
// so a rejection proves that the peer does not have the jobs. If the peer rejects the batch as invalid, deliver splits it in halves
// recursively, so that one bad job does not block the others. It returns false if the peer gave no verdicts or they could not be
// recorded.
func (p *pass) deliver(ctx context.Context, w *peerWorker, work []store.Handed, fresh bool) (known bool) {
	verdicts, out, err := p.giver.send(ctx, w.peer, work)
	if out == invalidBatch && len(work) > 1 {
		half := len(work) / 2
		first := p.deliver(ctx, w, work[:half], fresh)
		return p.deliver(ctx, w, work[half:], fresh) && first
	}
	p.warn(ctx, w.peer, work, out, err)
	switch {
	case out == responded:
		return p.applyResult(ctx, w, groupVerdicts(work, verdicts, fresh))
	case out == invalidBatch && fresh:
		return p.applyResult(ctx, w, result{hasNot: work})
	case out == invalidBatch: // the peer may have the job from an earlier request, and resending cannot find out
		p.add(0, 0, len(work), 0)
		return true
	}
	if out == notStored && fresh {
		p.applyResult(ctx, w, result{hasNot: work, again: len(work)})
	} else {
		p.add(0, 0, len(work), len(work))
	}
	p.markDown(w)
	return false
}

// markDown records that the worker's peer accepts no jobs at present.
func (p *pass) markDown(w *peerWorker) {
	w.down.Store(true)
	p.skipped.add(w.peer.ID)
}

// warn logs why there is no verdict.
func (p *pass) warn(ctx context.Context, peer Peer, work []store.Handed, out outcome, err error) {
	log := p.giver.Logger
	switch {
	case err == nil:
	case out == invalidBatch:
		p.logInvalid.Do(func() {
			log.WarnContext(ctx, "peer rejected a job, and possibly others; they stay on this node",
				"peer", peer.ID, "job_id", work[0].Job.ID.String(), "error", err)
		})
	default:
		log.WarnContext(ctx, "handoff to peer failed", "peer", peer.ID, "jobs", len(work), "unknown", out == inDoubt, "error", err)
	}
}

// result groups the jobs of a batch by the peer's verdicts.
type result struct {
	has, hasNot []store.Handed
	doubt       int  // jobs that the peer may or may not have
	refused     bool // the peer accepts no more jobs
	again       int  // jobs to offer or resend in a later pass
}

// groupVerdicts sorts a batch by verdict. For a resent batch a rejection proves nothing, because the first request may still be in
// flight.
func groupVerdicts(work []store.Handed, verdicts []Verdict, fresh bool) (r result) {
	for i, v := range verdicts {
		switch v {
		case store.Adopted, store.Held:
			r.has = append(r.has, work[i])
		case store.Taken:
			r.hasNot = append(r.hasNot, work[i])
			if !fresh { // this pass may miss the job when it is back in its queue
				r.again++
			}
		default:
			r.refused = r.refused || v == Refused
			r.again++
			if fresh {
				r.hasNot = append(r.hasNot, work[i])
			} else {
				r.doubt++
			}
		}
	}
	return r
}

// applyResult records a peer's verdicts in the store. If that fails, the pass sends nothing more to the peer, and the jobs stay
// offered so that they are resent later.
func (p *pass) applyResult(ctx context.Context, w *peerWorker, r result) (recorded bool) {
	g, peer := p.giver, w.peer.ID
	if r.refused {
		p.markDown(w)
	}
	forgotten := len(r.has) == 0 || g.record(ctx, func(ctx context.Context) error { return g.Store.Forget(ctx, peer, r.has) })
	if forgotten {
		p.release(r.has)
	} else { // a later pass resends the jobs
		r.has, r.doubt, r.again = nil, r.doubt+len(r.has), r.again+len(r.has)
	}
	kept := len(r.hasNot) == 0 || p.keep(ctx, peer, r.hasNot)
	handed, left, doubt := len(r.has), len(r.hasNot), r.doubt
	g.Metrics.given.Add(float64(handed))
	if !kept {
		left, doubt = 0, doubt+left
	}
	p.add(handed, left, doubt, r.again)
	if !forgotten || !kept {
		w.down.Store(true)
	}
	return forgotten && kept
}

// release removes jobs that a peer has taken over from the node's backlog.
func (p *pass) release(work []store.Handed) {
	if left := p.giver.Lines.Left; left != nil {
		left(work)
	}
	if p.giver.Release == nil || p.serving {
		return
	}
	for _, h := range work {
		if !p.inherited[h.Job.ID] {
			p.giver.Release(h)
		}
	}
}

// keep withdraws the offer of jobs that stay on this node. A serving node also queues them again.
func (p *pass) keep(ctx context.Context, peer string, work []store.Handed) (ok bool) {
	if p.serving {
		_, ok = p.giver.reclaim(ctx, peer, work)
	} else {
		_, ok = p.giver.keep(ctx, peer, work)
	}
	return ok
}

// record runs a store write and retries it for up to recordTimeout. A write that is only slow, as with a distant Valkey, may take
// until recordTimeout after the end of ctx. record reports whether the write succeeded.
func (g *Giver) record(ctx context.Context, change func(context.Context) error) bool {
	writing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(recordTimeout, cancel) })()
	for began := time.Now(); ; {
		err := change(writing)
		if err == nil {
			return true
		}
		if !ctxtime.Sleep(writing, firstPause) || time.Since(began) >= recordTimeout {
			g.Logger.ErrorContext(ctx, "failed to record handoff response", "error", err)
			return false
		}
	}
}
