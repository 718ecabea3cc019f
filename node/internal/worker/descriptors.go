package worker

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// admitAndSend waits for a file descriptor, and then calls beginAndSend. Package connlimit has already admitted a client that waits.
func (w *Worker) admitAndSend(ctx context.Context, run *jobRun, answer *Answer) queue.Verdict {
	if !run.inBackground() {
		return w.beginAndSend(ctx, run, answer)
	}
	deadline := time.UnixMilli(run.Job.Deadline)
	if alreadyStarted(run.turn) { // it waits under its next permit, or a crash would count as an attempt
		deadline = time.Time{}
	}
	permit, ok := w.SendLimit.Acquire(run.Context, run.turn.Entry.Lane.Target, deadline)
	if ok {
		defer func() { w.SendLimit.Release(permit, answer.Completed) }()
	}
	switch {
	case !ok && run.reason() != "":
		return w.cancelUnsent(ctx, run, run.reason())
	case !ok, permit.Waited && w.awaitsDuplicate(run):
		return w.returnPermit(ctx, run)
	}
	run.Context = permit.Context
	return w.beginAndSend(ctx, run, answer)
}

// inBackground reports whether the attempt is neither direct nor relayed to a client.
func (r *jobRun) inBackground() bool {
	_, direct := r.mode.(directMode)
	return !direct && !r.Job.Relayed()
}
