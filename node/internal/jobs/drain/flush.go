package drain

import (
	"context"
	"errors"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Event is the reason why a batch is sent to the sink.
type Event string

// The events of a batch.
const (
	LedgerBatch  Event = "ledger_batch"  // a periodic flush
	InstanceIdle Event = "instance_idle" // the node is idle or shutting down
)

var (
	errTimeout = errors.New("the drain sink timed out")
	errBusy    = errors.New("the node has new work")
)

// A batch gets five attempts, like every synchronous delivery. After that it waits for the next flush.
const (
	retries        = 4
	firstRetry     = time.Second // doubles with each retry
	attemptTimeout = 30 * time.Second
)

// Flush sends the rest of the ledger to the sink at shutdown. Call it after Run has returned. It returns when the ledger is empty,
// a batch has failed or ctx ends. The next process sends any remaining entries.
func (d *Drain) Flush(ctx context.Context) error {
	return d.flush(ctx, InstanceIdle, func() bool { return true })
}

// flush sends batches to the sink until the ledger is empty or wanted returns false.
func (d *Drain) flush(ctx context.Context, why Event, wanted func() bool) error {
	d.flushing.Lock()
	defer d.flushing.Unlock()
	for {
		n, err := d.flushOne(ctx, why, wanted)
		if errors.Is(err, errBusy) || err != nil && ctx.Err() != nil {
			return err
		}
		d.recordFlush(n, err)
		if err != nil || n == 0 || why == LedgerBatch && n < d.BatchMaxEvents {
			return err
		}
	}
}

// flushOne sends one batch and returns its number of entries, which is 0 if the ledger is empty.
func (d *Drain) flushOne(ctx context.Context, why Event, wanted func() bool) (int, error) {
	batch, err := d.Ledger.LedgerBatch(ctx, d.BatchMaxEvents)
	if err != nil || len(batch) == 0 {
		return 0, err
	}
	if err := d.deliver(ctx, why, batch, wanted); err != nil {
		return len(batch), err
	}
	return len(batch), d.Ledger.LedgerFlushed(ctx, batch[len(batch)-1].Sequence)
}

// deliver sends a batch, with retries. It checks wanted before each attempt, so that a busy node does not report itself as idle.
func (d *Drain) deliver(ctx context.Context, why Event, batch []job.LedgerEntry, wanted func() bool) error {
	for failures := 0; ; failures++ {
		if !wanted() {
			return errBusy
		}
		err := d.try(ctx, why, batch)
		if err == nil || ctx.Err() != nil || failures == retries {
			return err
		}
		d.Logger.Debug("failed to send batch to drain sink", "batch_id", batchID(batch), "failures", failures+1, "error", err)
		ctxtime.Sleep(ctx, d.jittered(backoff.Delay(failures, firstRetry, backoff.NoLimit)))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}

func (d *Drain) try(ctx context.Context, why Event, batch []job.LedgerEntry) error {
	ctx, cancel := context.WithTimeoutCause(ctx, attemptTimeout, errTimeout)
	defer cancel()
	err := d.sink.write(ctx, why, batch)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// recordFlush updates the metrics and the failure count after a flush of n entries. n is 0 if there was no batch.
func (d *Drain) recordFlush(n int, err error) {
	if n > 0 {
		d.metrics.count(n, err)
	}
	d.mu.Lock()
	before := d.failures
	if d.failures++; err == nil {
		d.failures = 0
	}
	failures := d.failures
	d.mu.Unlock()
	switch {
	case err != nil && failures&(failures-1) == 0: // log at powers of two, so that a night's outage is a dozen lines
		d.Logger.Warn("ledger flush failed; will retry", "error", err, "failures", failures)
	case err == nil && before > 0:
		d.Logger.Info("ledger flush recovered", "failures", before)
	}
}

// jittered returns t plus a random amount of up to 10%.
func (d *Drain) jittered(t time.Duration) time.Duration { return backoff.Jitter(t, d.Jitter()) }
