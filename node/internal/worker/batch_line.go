package worker

import (
	"context"
	"io"
	"math/rand/v2"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/retry"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// lineResultBytes is how much of the response to a batch's line is stored in the job's result.
const lineResultBytes = 256 << 10

// batchLineMode is the mode of a line of a batch. No client waits for it, and its whole response is stored.
type batchLineMode struct {
	queuedMode
	rest      string // the name of the stored rest of the response, or empty
	restBytes int64
}

func (m *batchLineMode) request(run *jobRun) {
	if m.w.StoreRest != nil {
		run.call.KeepBytes = lineResultBytes
		run.call.Overflow = func(ctx context.Context, rest io.Reader) (err error) {
			m.rest, m.restBytes, err = m.w.StoreRest(ctx, run.Job, rest)
			return err
		}
	}
	m.queuedMode.request(run)
}

// returnPermit returns a job to the queue before its attempt. It writes to the store only if it must, because the disk may be full.
func (w *Worker) returnPermit(ctx context.Context, run *jobRun) queue.Verdict {
	if alreadyStarted(run.turn) {
		return w.requeueUnsent(ctx, run.Job)
	}
	w.Wake(time.UnixMilli(run.Job.Deadline)) // the scheduler may have skipped the deadline while the job held its permit
	return queue.Unsent
}

// decide treats an unreachable target like one that throttles, so that an outage delays a batch instead of failing its lines.
func (m *batchLineMode) decide(run *jobRun, _ sink.State) decision {
	p, out := m.w.Policy, run.outcome
	p.ResultMaxBytes = lineResultBytes
	unreachable := out.Class != "" && !out.MaybeExecuted
	out.Throttled = out.Throttled || unreachable
	d := p.decide(retry.Policy.Next, run.Snapshot, out, run.signal.RetryAfter, rand.Float64())
	hasResult := d.end != nil && d.end.Result != nil
	if hasResult && m.rest != "" {
		r := d.end.Result
		r.Truncated, r.Rest, r.Length = true, m.rest, int64(len(r.Body))+m.restBytes
	}
	return d
}
