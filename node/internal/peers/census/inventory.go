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

type finishedJobs interface {
	Finished(context.Context) iter.Seq2[store.Handed, error]
}

// ResultsUntil returns when the finished jobs in a store expire, in Unix ms. batches covers only
// the records of batches and files among them. s is nil if the store cannot list them.
func ResultsUntil(ctx context.Context, s finishedJobs) (jobs, batches int64) {
	ctx, cancel := context.WithTimeout(ctx, InventoryTimeout)
	defer cancel()
	type expiries struct{ jobs, batches int64 }
	var until atomic.Pointer[expiries]
	until.Store(&expiries{math.MaxInt64, math.MaxInt64}) // unless the store shows otherwise in time
	if s != nil {
		chans.Await(ctx, chans.Go(func() {
			var last expiries
			for h, err := range s.Finished(ctx) {
				if err != nil {
					return
				}
				if last.jobs = max(last.jobs, h.State.ExpiresAt); h.Job.IsRecord() {
					last.batches = max(last.batches, h.State.ExpiresAt)
				}
			}
			until.Store(&last)
		}))
	}
	found := until.Load()
	return found.jobs, found.batches
}
