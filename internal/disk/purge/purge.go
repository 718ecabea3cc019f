// Package purge removes deleted records from the disk. A database deletes a record by hiding it, and keeps its bytes until it
// happens to need the space. This package has the schedule of all stores, the purge of a Pebble database, and a copy of one that
// has only its live records.
//
// A purge follows a minute after a deletion or a start. A large one delays the next by up to 45 minutes, so that jobs keep their
// speed, and none runs while the disk is full.
//
// Pebble's keys can remain in tombstones and in the manifest, so a Pebble key must never hold content. Job IDs, hashes, target
// hosts and the IDs of WebSocket messages can thus outlast a purge. A snapshot would keep deleted values, so the stores use none.
// An overwritten value leaves no tombstone, so after the removal of credentials the next purge compacts all job records to the last
// level.
package purge

import (
	"context"
	"log/slog"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// Delay is the time from a deletion to its purge, unless the previous purge was large. It is also the delay of a retry.
	Delay = time.Minute
	// maxPause leaves a large purge a quarter of an hour to end within the hour that the manual states.
	maxPause = 45 * time.Minute
	// bytesPerSecond limits the average rate of purges to less than 1% of what one core can compact.
	bytesPerSecond = 256 << 10
)

// Schedule runs a purge after each deletion. Deletions that are close in time share one purge.
type Schedule struct {
	pending chan struct{} // capacity 1; holds a value while a deletion waits for its purge
}

// NewSchedule returns a schedule with one purge pending, because the previous process may have left deleted records.
func NewSchedule() *Schedule {
	s := &Schedule{pending: make(chan struct{}, 1)}
	s.Deleted()
	return s
}

// Deleted requests a purge. The caller must already have applied the deletion.
func (s *Schedule) Deleted() { chans.Notify(s.pending) }

// Run calls purge as needed until ctx ends. purge returns its cost as a number of bytes rewritten, which delays the next purge.
func (s *Schedule) Run(ctx context.Context, logger *slog.Logger, purge func(context.Context) (cost int64, err error)) {
	var earliest time.Time
	for failing := false; ; {
		if !chans.Await(ctx, s.pending) {
			return
		}
		if !ctxtime.Sleep(ctx, max(Delay, time.Until(earliest))) {
			return
		}
		chans.Poll(s.pending) // this purge covers the deletions during the wait
		began := time.Now()
		cost, err := purge(ctx)
		earliest = began.Add(min(time.Duration(cost/bytesPerSecond)*time.Second, maxPause))
		if err != nil && ctx.Err() == nil {
			if !failing {
				logger.Warn("could not purge deleted data from the disk; retrying", "error", err)
			}
			s.Deleted()
		}
		failing = err != nil
	}
}
