package intake

import (
	"bytes"
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// A rerun takes its idempotency key from its original, and from any earlier job. It finds a later job with the key as
// a submission finds its duplicate. That job then decides what happens:
//
//   - If it has the same request, it is the result of the redrive. With again, the rerun takes the key from it.
//   - If it has another request, it keeps the key, or a repeat of that request would run. The rerun gets no key.

// rerun holds the fields of job.Job that a redrive sets.
type rerun struct {
	of, replaces job.ID
	key          job.InheritedKey
	awaits       *job.KnownMembers // so that the results count the members that have expired since
}

// maxRerunTries bounds the tries of submitRerun. Each try after the first has found a later job.
const maxRerunTries = 4

// submitRerun stores the rerun of old, or returns the later job that makes it needless.
func (in *Intake) submitRerun(ctx context.Context, old job.Snapshot, q *job.Request, again bool) (Receipt, error) {
	r := &rerun{of: old.Job.ID, replaces: old.Job.ID, key: old.KeyForRerun(), awaits: old.Job.Awaits}
	if last := old.State.RedrivenAs; again && !last.IsZero() {
		if s, err := in.Store.Get(ctx, last); err == nil && s.Job.RedriveOf == r.of {
			r.replaces = last // it may differ in the headers that its redrive has set
		}
	}
	q.Submitted = job.PayloadHash{}
	if first := &old.Job.Request; r.key != (job.InheritedKey{}) && q.Fingerprint() != first.Fingerprint() {
		q.Submitted = first.Fingerprint()
	}
	for range maxRerunTries {
		got, err := in.tryRerun(ctx, Submission{Request: q, rerun: r})
		switch {
		case got.PayloadMismatch, fault.Is(err, fault.Mismatch):
			r.key, q.Submitted = job.InheritedKey{}, job.PayloadHash{}
		case err != nil:
			return got, err
		case got.Duplicate && again:
			r.replaces = got.ID
		default:
			got.RedriveOf = r.of
			in.markRedriven(context.WithoutCancel(ctx), got)
			return got, nil
		}
	}
	return Receipt{}, &fault.Error{
		Kind: fault.Unavailable, Detail: "other requests are using the job's idempotent_key", RetryAfter: time.Second,
	}
}

// tryRerun asks the other nodes for a later job with the key, and then accepts the rerun. The store and Valkey report
// their later jobs when the rerun is written.
func (in *Intake) tryRerun(ctx context.Context, s Submission) (Receipt, error) {
	if s.rerun.key == (job.InheritedKey{}) {
		return in.accept(ctx, s)
	}
	isLater := func(found *Remote) bool { return found != nil && bytes.Compare(found.ID[:], s.rerun.replaces[:]) > 0 }
	if found := in.findInRegions(ctx, s); isLater(found) {
		return in.remoteDuplicate(s.Request, found)
	}
	if in.FindOnPeers != nil {
		// The lookup skips a silent peer, because a dead node must not block the redrive.
		found, done, err := in.FindOnPeers(liveness.WithKind(ctx, liveness.Repeatable), s.Request)
		defer done()
		if err != nil {
			return Receipt{}, err
		}
		if isLater(found) {
			return in.remoteDuplicate(s.Request, found)
		}
	}
	return in.accept(ctx, s)
}

// markRedriven sets State.RedrivenAs if no insert has, as for a duplicate or with a store that is no store.Indexer.
// It ignores errors, because the job in the receipt runs anyway.
func (in *Intake) markRedriven(ctx context.Context, got Receipt) {
	old, err := in.Store.Get(ctx, got.RedriveOf)
	if in.Record == nil || err != nil || old.State.RedrivenAs == got.ID {
		return
	}
	old.State.RedrivenAs = got.ID
	_ = in.Record(ctx, got.RedriveOf, old.State)
	if in.Sync != nil && got.Durability != store.Flush { // the mark must last as long as the new job
		_ = in.Sync(ctx)
	}
}
