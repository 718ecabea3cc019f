package pebblestore

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// l0CompactSublevels is the number of L0 sublevels that triggers a compaction. A compaction also rewrites the overlapping
	// tables of the next level, so fewer and larger compactions write less. A threshold of 8 writes a third less than a threshold
	// of 4.
	l0CompactSublevels = 8
	// l0StopSublevels is the number of L0 sublevels at which Pebble stalls all writes. Every read has to search each sublevel.
	l0StopSublevels = 40
	// l0FullSublevels is the number of L0 sublevels at which the disk counts as full if compactions are failing for lack of space.
	// Accepted jobs can then add as many sublevels again before writes stall.
	l0FullSublevels = l0StopSublevels / 2
	// noSpaceWindow is how long a compaction that ran out of space counts as recent. It is longer than the delay before the retry.
	noSpaceWindow = 2*compactionPause + tablePause
)

// l0Monitor detects that L0 tables are accumulating because compactions lack disk space. The disk then counts as full although
// writes still succeed, because accepting more jobs would eventually stall all writes.
type l0Monitor struct {
	logger     *slog.Logger
	backlogged atomic.Bool
	last       atomic.Int64  // when a compaction last ran out of space, in Unix ms
	wake       chan struct{} // capacity 1; signals that a compaction ran out of space
}

func newL0Monitor(logger *slog.Logger) *l0Monitor {
	return &l0Monitor{logger: logger, wake: make(chan struct{}, 1)}
}

// compactionFailed records that a compaction ran out of space.
func (l *l0Monitor) compactionFailed() {
	l.last.Store(time.Now().UnixMilli())
	chans.Notify(l.wake)
}

// watch polls the number of L0 sublevels while compactions are running out of space. It returns when closing is closed.
func (l *l0Monitor) watch(closing <-chan struct{}, count func() int) {
	for {
		select {
		case <-closing:
			return
		case <-l.wake:
		}
		for l.check(count) {
			select {
			case <-closing:
				return
			case <-time.After(freeSpacePollInterval):
			}
		}
	}
}

// check updates backlogged and logs any change. It reports whether polling must continue.
func (l *l0Monitor) check(count func() int) bool {
	recent := time.Since(time.UnixMilli(l.last.Load())) < noSpaceWindow
	high := recent && count() >= l0FullSublevels
	switch was := l.backlogged.Swap(high); {
	case high && !was:
		l.logger.Warn(msgDiskFull, "cause", "not enough space for compactions")
	case was && !high:
		l.logger.Info(msgDiskRecovered)
	}
	return recent
}

// countSublevels returns the number of L0 sublevels, or 0 once the store is closing.
func (s *Store) countSublevels() int {
	if !s.reads.enter() {
		return 0
	}
	defer s.reads.leave()
	return int(s.db.Metrics().Levels[0].Sublevels)
}
