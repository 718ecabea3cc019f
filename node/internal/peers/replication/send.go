package replication

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// The outcomes of a write.
const (
	outcomeOK      = "ok"
	outcomeMissing = "missing" // Valkey needs the whole copy
	outcomeFull    = "full"    // Valkey has no memory for a new copy
	outcomeForeign = "foreign" // another node holds the copy, or this node has yet to adopt it

	outcomeUnclaimed = "unclaimed" // the key of the write's claim is not known to be free
	outcomeApart     = "apart"     // a script cannot reach that key
)

// writer is a sequence of batches that are sent one at a time.
type writer struct {
	name string
	sent int64 // the counter of the last batch; owned by the sender
	// confirmed is the counter of the last batch that Valkey has confirmed.
	confirmed atomic.Int64
	// largeLink carries the large copies. If writers shared it, one's refused copy would also fail the other's.
	largeLink *link.Link
}

// send applies a batch and returns the outcome of each write. confirmed is false if too few of Valkey's replicas have the batch.
// The error is errRefused if the batch is one large copy that Valkey does not accept.
func (r *Replicator) send(ctx context.Context, w *writer, batch []write) (outcomes []string, confirmed bool, err error) {
	if !r.state().reachable() {
		return nil, false, errUnavailable
	}
	if batch[0].size() > batchBytes {
		return r.sendLarge(ctx, w, batch[0])
	}
	outcomes, confirmed, err = r.sendOn(ctx, r.link, w, batch)
	if err != nil && ctx.Err() == nil {
		r.setState(unavailable, err)
	}
	return outcomes, confirmed, err
}

func (r *Replicator) sendOn(ctx context.Context, l *link.Link, w *writer, batch []write) (outcomes []string, confirmed bool, err error) {
	got, err := r.sendOnce(ctx, l, w, batch)
	if hasCode(err, "NOLEASE") {
		if err = r.renew(ctx); err == nil {
			got, err = r.sendOnce(ctx, l, w, batch)
		}
	}
	if err == nil {
		outcomes, err = got.reply.AsStrSlice()
	}
	if err == nil && len(outcomes) != len(batch) {
		err = fmt.Errorf("valkey returned %d outcomes for %d writes", len(outcomes), len(batch))
	}
	return outcomes, got.confirmed, err
}

func (r *Replicator) sendOnce(ctx context.Context, l *link.Link, w *writer, batch []write) (got waited, err error) {
	w.sent++
	args := make([]string, 0, 5+9*len(batch))
	args = append(args, r.token, w.name, strconv.FormatInt(w.confirmed.Load(), 10), strconv.FormatInt(w.sent, 10), r.codec.keyID())
	for _, x := range batch {
		args = x.appendTo(args)
	}
	// While the replicas are behind, only the renewals wait for them. A write that has not waited must not undo a renewal's result.
	if r.state() == replicasBehind {
		got, err = r.runAndWait(ctx, l, 0, r.scripts.write, args...)
		got.confirmed = false
	} else if got, err = r.runAndWait(ctx, l, r.cfg.WaitReplicas, r.scripts.write, args...); err == nil && !got.confirmed {
		r.setState(replicasBehind, nil)
	}
	if err == nil {
		w.confirmed.Store(w.sent)
	}
	return got, err
}

// appendTo appends the write's fields to the arguments of a script.
func (w write) appendTo(args []string) []string {
	return append(args, w.op, w.id.String(), strconv.Itoa(w.moves), strconv.FormatInt(w.keep, 10), w.key,
		valkey.BinaryString(w.job), valkey.BinaryString(w.state), valkey.BinaryString(w.payload), w.order)
}
