package census

import (
	"context"
	"iter"
	"math"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// InventoryTimeout is how long a stopping node looks for the results or transcripts that it keeps.
const InventoryTimeout = 250 * time.Millisecond

// historyWait is how long a node that has stopped with older jobs counts as having them. It may never return, and
// lookups and lists must not fail for the days that those jobs are kept.
const historyWait = time.Minute

// ResultsUntil returns until when a stopping node counts as having finished jobs, in Unix ms: for their minimum
// retention. batches covers only the records of batches and files among them.
func ResultsUntil(ctx context.Context, digests func(context.Context) iter.Seq2[store.Digest, error]) (jobs, batches int64) {
	ctx, cancel := context.WithTimeout(ctx, InventoryTimeout)
	defer cancel()
	type expiries struct{ jobs, batches int64 }
	var until atomic.Pointer[expiries]
	until.Store(&expiries{math.MaxInt64, math.MaxInt64}) // unless the store shows otherwise in time
	chans.Await(ctx, chans.Go(func() {
		var last expiries
		restarted := time.Now().Add(historyWait).UnixMilli()
		for d, err := range digests(ctx) {
			if err != nil {
				return
			}
			if last.jobs = max(last.jobs, d.MinExpiry, min(d.ExpiresAt, restarted)); d.IsRecord {
				last.batches = max(last.batches, d.ExpiresAt)
			}
		}
		until.Store(&last)
	}))
	found := until.Load()
	return found.jobs, found.batches
}
