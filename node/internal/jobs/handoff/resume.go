package handoff

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Resume resolves the jobs that Move or the last process left in doubt. It runs while the node serves, until no such job remains or ctx
// ends. Jobs that the peer confirms are deleted here. Jobs that the peer cannot have, or has not confirmed within Patience, are
// reclaimed and queued. Resume retries failed store reads and returns an error only if the store is closed.
func (g *Giver) Resume(ctx context.Context) error {
	until := time.Now().Add(g.Patience)
	for wait := firstPause; ; wait = backoff.Next(wait, firstPause, maxPause) {
		unlock := g.lock()
		doubt, err := g.resolveDoubts(ctx)
		if ctx.Err() == nil && err == nil && doubt > 0 && time.Now().After(until) && time.Since(g.doubtAt) > g.Patience {
			doubt, err = 0, g.reclaimAll(ctx)
		}
		unlock()
		switch {
		case errors.Is(err, store.ErrClosed):
			return err
		case err == nil && doubt == 0:
			return nil
		case err != nil && ctx.Err() == nil:
			g.Logger.ErrorContext(ctx, "failed to read offered jobs", "error", err)
		}
		if !ctxtime.Sleep(ctx, wait) {
			return nil
		}
	}
}

// resolveDoubts resends all in-doubt jobs once and returns how many remain in doubt.
func (g *Giver) resolveDoubts(ctx context.Context) (doubt int, err error) {
	p := newPass(g, new(peerSet))
	p.serving = true
	err = p.run(ctx)
	g.Metrics.doubt.Set(float64(p.doubt))
	return p.doubt, err
}

// reclaimAll reclaims every in-doubt job.
func (g *Giver) reclaimAll(ctx context.Context) error {
	offered, err := g.offered(ctx)
	if err != nil {
		return err
	}
	for peer, work := range offered {
		kept, ok := g.reclaim(ctx, peer, work)
		if !ok {
			continue // these jobs wait for the next start
		}
		g.Metrics.doubt.Sub(float64(len(work)))
		if kept > 0 {
			g.Logger.WarnContext(ctx, "reclaimed jobs from an unreachable peer; any that it received will run twice", "peer", peer, "jobs", kept)
		}
	}
	return nil
}

// reclaim withdraws the offer of the jobs and queues them. If the store write fails, it returns false, and the jobs wait for the
// next start. It skips a job that a peer has since handed back, because that newer copy is already queued.
func (g *Giver) reclaim(ctx context.Context, peer string, work []store.Handed) (kept int, ok bool) {
	expected := make(map[job.ID]reservation, len(work))
	for _, h := range work {
		expected[h.Job.ID] = g.Lines.reserve(h)
	}
	restored, ok := g.keep(ctx, peer, work)
	for _, h := range restored {
		expected[h.Job.ID].commit(h.Place().Order)
		delete(expected, h.Job.ID)
	}
	for _, c := range expected {
		c.cancel()
	}
	return len(restored), ok
}

// keep withdraws the offer of the jobs in the store and returns those that were restored.
func (g *Giver) keep(ctx context.Context, peer string, work []store.Handed) (restored []store.Handed, ok bool) {
	ok = g.record(ctx, func(ctx context.Context) (err error) {
		restored, err = g.Store.Keep(ctx, peer, work)
		return err
	})
	g.Metrics.kept.Add(float64(len(restored)))
	return restored, ok
}
