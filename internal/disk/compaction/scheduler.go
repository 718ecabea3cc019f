// Package compaction fits the compactions of a Pebble database to its volume, and pauses them while it has no room.
package compaction

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Scheduler decides when Pebble may start a compaction. It allows none until Start. Pebble's Open returns
// only when no compaction is running, and on a full disk a failed compaction would be retried forever.
//
// Pebble's default scheduler cannot be paused, and it polls ten times a second even in an idle process. This scheduler checks only
// when a compaction or a flush ends.
type Scheduler struct {
	db       pebble.DBForCompaction // set by Register before any other call
	grantMu  sync.Mutex             // serializes grant; never acquired while holding one of db's locks
	granters sync.WaitGroup         // counts the running calls of grant

	// mu guards the fields below. The only db method called under mu is GetAllowedWithoutPermission, which takes no lock.
	mu           sync.Mutex
	enabled      bool
	unregistered bool
	running      int
	pauseTimer   *time.Timer // non-nil while compactions are paused
}

// Register implements pebble.CompactionScheduler.
func (c *Scheduler) Register(_ int, db pebble.DBForCompaction) { c.db = db }

// Unregister stops the scheduler and waits for running calls of grant to return.
func (c *Scheduler) Unregister() {
	c.mu.Lock()
	c.unregistered = true
	if c.pauseTimer != nil {
		c.pauseTimer.Stop()
	}
	c.mu.Unlock()
	c.granters.Wait()
}

// TrySchedule grants a slot for one compaction if a slot is free.
func (c *Scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.canRun() {
		return false, nil
	}
	c.running++
	return true, c
}

// canRun reports whether one more compaction may start. The caller must hold mu.
func (c *Scheduler) canRun() bool {
	return c.enabled && !c.unregistered && c.pauseTimer == nil && c.running < c.db.GetAllowedWithoutPermission()
}

// UpdateGetAllowedWithoutPermission is called by Pebble after a flush, which may have raised the concurrency limit. Pebble holds
// its own locks during the call.
func (c *Scheduler) UpdateGetAllowedWithoutPermission() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.canRun() {
		c.granters.Go(c.grant)
	}
}

// Start enables compactions, including those that Pebble requested earlier.
func (c *Scheduler) Start() {
	c.mu.Lock()
	c.enabled = true
	c.mu.Unlock()
	c.grant()
}

// Pause prevents compactions from starting for d. Without it, Pebble would retry a failed compaction immediately.
func (c *Scheduler) Pause(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pauseTimer != nil || c.unregistered {
		return
	}
	c.pauseTimer = time.AfterFunc(d, func() {
		c.mu.Lock()
		c.pauseTimer = nil
		c.mu.Unlock()
		c.grant()
	})
}

// ShortenPause ends the current pause, if any, after d.
func (c *Scheduler) ShortenPause(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pauseTimer != nil && c.pauseTimer.Stop() {
		c.pauseTimer.Reset(d)
	}
}

// grant gives free slots to waiting compactions. It counts a slot as used only after Pebble accepts it, so that a concurrent
// TrySchedule is not denied needlessly. At worst, one extra compaction runs for a while.
func (c *Scheduler) grant() {
	if !c.beginGrant() {
		return
	}
	defer c.granters.Done()
	c.grantMu.Lock()
	defer c.grantMu.Unlock()
	for {
		c.mu.Lock()
		free := c.canRun()
		c.mu.Unlock()
		if !free {
			return
		}
		if waiting, _ := c.db.GetWaitingCompaction(); !waiting || !c.db.Schedule(c) {
			return
		}
		c.mu.Lock()
		c.running++
		c.mu.Unlock()
	}
}

// beginGrant reports whether the scheduler is still registered. If so, it adds the caller to granters.
func (c *Scheduler) beginGrant() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.unregistered {
		c.granters.Add(1)
	}
	return !c.unregistered
}

// Done releases the slot of a compaction that has ended.
func (c *Scheduler) Done() {
	c.mu.Lock()
	c.running--
	c.mu.Unlock()
	c.grant()
}

// Started does nothing, because the scheduler does not measure the cost of compactions.
func (c *Scheduler) Started() {}

// MeasureCPU does nothing: see Started.
func (c *Scheduler) MeasureCPU(pebble.CompactionGoroutineKind) {}

// CumulativeStats does nothing: see Started.
func (c *Scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}
