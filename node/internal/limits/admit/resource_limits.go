// Package admit implements admission control. It accepts or rejects new jobs based on the node's memory use, disk use and fsync
// lag. It neither authenticates clients nor creates jobs: package intake creates them, and package inbound computes the advisory
// rate.
//
// Decide is the pure decision function. A Gate feeds it the readings of this process, and doubles the Retry-After with each
// consecutive rejection. Jobs that were already accepted are never checked, so a rejection cannot lose one.
//
// DecideQueue and DecideWebhooks enforce the backlog limits of a single target or user. They run after Decide, and their
// rejections never increase the Gate's Retry-After.
package admit

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// The reasons for a node-wide rejection, as they appear in fault.Limit and in API responses.
const (
	Memory  = "memory"   // in MB
	DBSize  = "db_size"  // in bytes
	SyncLag = "sync_lag" // in ms

	diskFull    = "disk_full"    // has no limit or current value
	diskStalled = "disk_stalled" // likewise
)

// Auto selects a limit derived from the machine's resources.
const Auto = -1

// MB is the unit of memory in API responses: 2^20 bytes.
const MB = 1 << 20

// Limits are the thresholds above which new jobs are rejected. 0 disables a check.
type Limits struct {
	Memory  int64 // bytes
	DB      int64 // bytes, or Auto for 80 % of the store's size plus the free space
	SyncLag time.Duration
}

// Readings is a sample of the process's resource use.
type Readings struct {
	Memory   int64 // bytes in use by the process
	Reserved int64 // bytes of request bodies that are being read, on top of Memory
	DB       int64 // size of the store in bytes
	History  int64 // the part of DB that finished jobs and transcripts take only while there is room
	Admitted int64 // bytes of accepted jobs that DB may not include yet
	// Free and Volume are the free and total bytes of the store's file system. Volume is 0 if they are unknown.
	Free, Volume int64
	SyncLag      time.Duration // how long the oldest unsynced write has waited for fsync
}

// Decide returns nil if a new job may be accepted. Otherwise it returns a fault of kind Overloaded for the first exceeded
// limit, in the order memory, disk, fsync lag. A full disk comes first, and is a fault of kind Unavailable.
func Decide(l Limits, r Readings) *fault.Error {
	if l.diskIsFull(r) {
		return &fault.Error{Kind: fault.Unavailable, Detail: "the disk is full", Limit: &fault.Limit{Reason: diskFull}}
	}
	if held := r.Memory + r.Reserved; l.Memory > 0 && held > l.Memory {
		return rejection("memory is over its limit", Memory, l.Memory/MB, (held+MB-1)/MB)
	}
	size := r.DB - r.History + r.Admitted
	if limit := l.dbLimit(r); limit > 0 && size > limit {
		return rejection("the store is over its limit", DBSize, limit, size)
	}
	if l.SyncLag > 0 && r.SyncLag > l.SyncLag {
		current := (r.SyncLag + time.Millisecond - 1).Milliseconds()
		return rejection("disk writes are lagging", SyncLag, l.SyncLag.Milliseconds(), current)
	}
	return nil
}

// bodyMemoryDivisor limits request bodies that are being read to one eighth of the memory limit.
const bodyMemoryDivisor = 8

// DecideBody returns nil if the node may buffer reserved bytes of incoming request bodies, and a fault of kind Overloaded
// otherwise.
func DecideBody(l Limits, reserved int64) *fault.Error {
	limit := l.Memory / bodyMemoryDivisor
	if l.Memory == 0 || reserved <= limit {
		return nil
	}
	return rejection("request bodies exceed their share of the memory limit", Memory, limit/MB, (reserved+MB-1)/MB)
}

func rejection(detail, reason string, limit, current int64) *fault.Error {
	return &fault.Error{
		Kind: fault.Overloaded, Detail: fmt.Sprintf("%s: %s %d of %d", detail, reason, current, limit),
		Limit: &fault.Limit{Reason: reason, Limit: limit, Current: current},
	}
}

// unmeasuredDB is the automatic limit where the volume cannot be measured: 800 MiB.
const unmeasuredDB = 800 * MB

// dbLimit returns the current size limit of the store, or 0 if the check is disabled. The limit always leaves the volume's
// reserve free. The node therefore rejects jobs before the disk is full, even if another program is filling it.
func (l Limits) dbLimit(r Readings) int64 {
	switch {
	case l.DB == 0:
		return 0
	case r.Volume == 0 && l.DB == Auto:
		return unmeasuredDB
	case r.Volume == 0:
		return l.DB
	}
	room := r.DB + r.Free
	limit := l.DB
	if l.DB == Auto {
		limit = room / 5 * 4
	}
	return max(min(limit, room-reserve(r.Volume)), 1)
}

// diskIsFull reports whether half of the volume's reserve is gone, or the reserve leaves no room even for an empty store. New jobs
// stop at the size limit before that, so the cause is usually another program.
func (l Limits) diskIsFull(r Readings) bool {
	kept := reserve(r.Volume)
	return l.DB != 0 && r.Volume > 0 && (r.Free < kept/2 || r.DB+r.Free <= kept)
}

// reserve returns how many bytes of a volume must stay free, so that accepted jobs can finish and the store can compact. The
// reserve is 5 % of the volume, clamped to between 16 and 256 MiB, and never more than a quarter of the volume.
func reserve(volume int64) int64 {
	return min(max(volume/20, 16*MB), 256*MB, volume/4)
}
