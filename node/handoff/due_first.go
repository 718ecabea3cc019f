package handoff

import (
	"context"
	"iter"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// dueWithin is about the longest that a handoff takes.
const dueWithin = 5 * time.Minute

// dueFirst is Unfinished with the jobs last that are delayed beyond the handoff. A store lists those before the jobs that wait only
// for their order key. A job's execute_after never changes, so the two scans miss no job between them.
func (g *Giver) dueFirst(ctx context.Context) iter.Seq2[store.Handed, error] {
	return func(yield func(store.Handed, error) bool) {
		horizon := time.Now().Add(dueWithin).UnixMilli()
		isLater := func(h store.Handed) bool { return h.Job.Request.ExecuteAfter > horizon }
		var anyLater bool
		for h, err := range g.Unfinished(ctx) {
			if err == nil && isLater(h) {
				anyLater = true
			} else if !yield(h, err) {
				return
			}
		}
		if !anyLater {
			return
		}
		for h, err := range g.Unfinished(ctx) {
			if (err != nil || isLater(h)) && !yield(h, err) {
				return
			}
		}
	}
}
