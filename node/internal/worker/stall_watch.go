package worker

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/network/sends"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var errStalled = errors.New("the backend has stalled before any output")

// stallWatch lets the pool end one request whose member has stalled, unless a client has got a part of the response.
type stallWatch struct {
	lease  Lease
	sink   *sink.Attempt // nil if no client waits
	sends  *sends.Count
	cancel context.CancelFunc

	mu           sync.Mutex
	moved, ended bool
}

// watchForStall returns the context for the run's request, and its watch. That is nil unless the member is watched.
func (r *jobRun) watchForStall(ctx context.Context) (context.Context, *stallWatch) {
	if r.member == nil {
		return ctx, nil
	}
	watched, mayMove := r.member.Lease.Watched(r.isSafe())
	if !watched {
		return ctx, nil
	}
	w := &stallWatch{lease: r.member.Lease, sink: r.sink, sends: r.sends()}
	ctx, w.cancel = context.WithCancel(ctx)
	var move func()
	if mayMove {
		move = w.move
	}
	r.sink.HoldUntilOutput(mayMove)
	r.member.Lease.Watch(&r.call, move)
	return ctx, w
}

func (w *stallWatch) move() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended || w.sends.Last() {
		return
	}
	if w.sink == nil || w.sink.Abandon() {
		w.moved = true
		w.cancel()
	}
}

// end ends the watch, and reports whether the request was ended for a stall. out is then a timeout.
func (w *stallWatch) end(out *dispatch.Outcome) (stalled bool) {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	w.cancel()
	if !w.moved {
		return false
	}
	if w.sink != nil {
		w.sink.Withdraw()
		w.sink.HoldUntilOutput(false)
	}
	for _, late := range []io.Closer{out.Socket, out.Standing} { // the response may have begun during the move
		if late != nil {
			_ = late.Close()
		}
	}
	*out = dispatch.Outcome{Class: job.Timeout, Err: errStalled, MaybeExecuted: true, Silent: true, StartedAt: out.StartedAt, Took: out.Took}
	return true
}
