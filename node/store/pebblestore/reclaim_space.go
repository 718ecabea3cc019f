package pebblestore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// reclaimPause is how long no job must be inserted before the store compacts to reclaim space. It is also the first delay
	// after a failed compaction. That delay doubles up to maxReclaimPause.
	reclaimPause    = 10 * time.Second
	maxReclaimPause = 2 * time.Minute
	// reclaimDivisor sets the threshold for reclaiming: at least 1/reclaimDivisor of the store must be garbage. A full disk has no
	// threshold.
	reclaimDivisor = 4
)

// reclaimer frees the disk space of expired jobs while no new jobs arrive. Normally, new writes trigger the compactions that drop
// deleted data. When the node rejects jobs because the disk or the store is full, no such compaction runs, and the store would
// stay full.
type reclaimer struct {
	bytes    atomic.Int64 // request bodies of deleted jobs, and deleted payloads that had parts
	inserted atomic.Bool  // a job was inserted since the last check
	wake     chan struct{}
	// compacted is set while no result has been deleted since CutResults last compacted them.
	compacted atomic.Bool
}

func newReclaimer() *reclaimer { return &reclaimer{wake: make(chan struct{}, 1)} }

// reclaim frees disk space after jobs have been deleted. It runs until the store closes.
func (s *Store) reclaim() {
	ctx, cancel := s.untilClosing(context.Background())
	defer cancel()
	if err := s.removeOrphans(ctx); err != nil && ctx.Err() == nil {
		s.volume.logger.Warn("deleting the results of deleted jobs failed", "error", err)
	}
	for pause := reclaimPause; ; {
		if !chans.Await(ctx, s.reclaimer.wake) {
			return
		}
		for again := true; again; {
			if !ctxtime.Sleep(ctx, pause) {
				return
			}
			var failed bool
			again, failed = s.reclaimOnce(ctx)
			if failed {
				pause = backoff.Next(pause, reclaimPause, maxReclaimPause)
			} else {
				pause = reclaimPause
			}
		}
	}
}

// reclaimOnce compacts the whole database if there is enough garbage. It reports whether to check again later, and whether the
// compaction failed.
func (s *Store) reclaimOnce(ctx context.Context) (again, failed bool) {
	r := s.reclaimer
	busy := r.inserted.Swap(false)
	metrics := s.db.Metrics()
	bytes := r.bytes.Load()
	garbage := bytes + int64(metrics.Table.Garbage.PointDeletionsBytesEstimate)
	worth := max(int64(metrics.DiskSpaceUsage())/reclaimDivisor, s.volume.ballast.memtableSize)
	full := s.volume.full()
	switch {
	case s.volume.failure() != nil:
		return false, false
	case !full && garbage < worth:
		return false, false
	case !full && busy, s.volume.writesBlocked():
		return true, false
	}
	if err := s.db.Compact(ctx, []byte{0}, []byte{0xff}, true); err != nil {
		return true, true
	}
	r.bytes.Add(-bytes)
	return false, false
}
