package handoff

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Drain hands off the node's jobs until none are left or ctx ends. The caller must first stop the node's intake and queues and
// close its Holds. A job with an attempt in flight, or with a hold, is skipped. The caller closes settled when it no longer
// waits for such jobs, and Drain then makes another pass and calls Abort. Jobs that a peer rejects are offered again to their owner
// at that time. Drain returns an error only if the store cannot be read.
//
// Finished jobs are copied after the unfinished ones. If the handoff of unfinished jobs stalls, the copying runs alongside its
// retries. It is repeated once they succeed, because the same fault has probably ended it.
func (g *Giver) Drain(ctx context.Context, settled <-chan struct{}) (Report, error) {
	var copying sync.WaitGroup
	var copied int
	var stalled bool
	startCopying := sync.OnceFunc(func() {
		stalled = true
		copying.Go(func() { copied = g.CopyFinished(ctx) })
	})
	r, err := g.drainUnfinished(ctx, settled, startCopying)
	if err == nil && ctx.Err() == nil && g.Abort != nil && g.Abort() {
		handed := r.Handed
		r, err = g.drainUnfinished(ctx, settled, startCopying)
		r.Handed += handed
	}
	copying.Wait()
	if recovered := r.Handed > 0 && ctx.Err() == nil; !stalled || recovered {
		again := g.CopyFinished(ctx)
		if g.Copied != nil { // Finished then skips the confirmed jobs
			again += copied
		}
		copied = max(copied, again)
	}
	r.Copied = copied
	return r, err
}

// drainUnfinished hands off the unfinished jobs. Once settled is closed, it calls stalled after each pass that transferred nothing.
func (g *Giver) drainUnfinished(ctx context.Context, settled <-chan struct{}, stalled func()) (Report, error) {
	var r Report
	var skipped peerSet
	var inherited map[job.ID]bool
	for wait := firstPause; ; wait = backoff.Next(wait, firstPause, maxPause) {
		last := chans.Poll(settled)
		p := newPass(g, &skipped)
		p.inherited, p.first = inherited, inherited == nil
		err := p.run(ctx)
		inherited = p.inherited
		r.Handed += p.handed
		r.Left, r.Doubt = p.left, p.doubt
		g.Metrics.doubt.Set(float64(p.doubt))
		if p.alone {
			if r.Left = g.Backlog(); g.Release == nil {
				r.Left = max(r.Left-r.Handed, 0)
			}
		}
		if err != nil && ctx.Err() == nil {
			return r, err
		}
		switch {
		case p.later > 0:
			if p.handed > 0 {
				wait = firstPause
			} else if last {
				stalled()
			}
			if !ctxtime.Sleep(ctx, wait) {
				return r, nil
			}
		case last || !await(ctx, settled):
			return r, nil
		}
	}
}

// await waits until c is closed, or until another pass is due for the retries that attempts have left. It returns false if ctx is done.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return ctx.Err() == nil
	case <-time.After(maxPause):
		return true
	case <-ctx.Done():
		return false
	}
}
