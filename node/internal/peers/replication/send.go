package replication

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
)

// writer is a sequence of batches that are sent one at a time.
type writer struct {
	name Writer
	sent int64 // the counter of the last batch; owned by the sender
	// confirmed is the counter of the last batch that Valkey has confirmed.
	confirmed atomic.Int64
}

// send applies a batch and returns the outcome of each write. confirmed is false if too few of Valkey's replicas have the batch.
// The error is errRefused if the batch is one large copy that Valkey does not accept.
func (r *Replicator) send(ctx context.Context, w *writer, batch []Write) (outcomes []Outcome, confirmed bool, err error) {
	if !r.state().reachable() {
		return nil, false, errUnavailable
	}
	if batch[0].Size() > batchBytes {
		return r.sendLarge(ctx, w, batch[0])
	}
	outcomes, confirmed, err = r.sendWithLease(ctx, w, batch)
	if err != nil && ctx.Err() == nil {
		r.setState(stateAfter(err), err)
		r.Hurry()
	}
	return outcomes, confirmed, err
}

// sendWithLease is sendOnce, but renews the lease and tries again if the place asks for that.
func (r *Replicator) sendWithLease(ctx context.Context, w *writer, batch []Write) ([]Outcome, bool, error) {
	outcomes, confirmed, err := r.sendOnce(ctx, w, batch)
	if !errors.Is(err, ErrNoLease) {
		return outcomes, confirmed, err
	}
	if err := r.renew(ctx); err != nil {
		return nil, false, err
	}
	return r.sendOnce(ctx, w, batch)
}

func (r *Replicator) sendOnce(ctx context.Context, w *writer, batch []Write) ([]Outcome, bool, error) {
	w.sent++
	outcomes, confirmed, err := r.place.Write(ctx, Batch{
		Token: r.token, Writer: w.name, After: w.confirmed.Load(), Counter: w.sent, Writes: batch,
	})
	if err != nil {
		return nil, false, err
	}
	w.confirmed.Store(w.sent)
	if len(outcomes) != len(batch) {
		return nil, false, fmt.Errorf("%s returned %d outcomes for %d writes", r.place.Name(), len(outcomes), len(batch))
	}
	return outcomes, confirmed, nil
}
