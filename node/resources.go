package node

import (
	"math"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/dispatch"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Each memory budget for large bodies is the memory limit divided by one of these numbers. They allow for copies. A response
// is in memory once while it is read and again in the batch that stores it. A webhook payload is also copied as text and
// into the JSON that is sent. A relayed response and the request of an attached job are in memory once.
const (
	responseMemoryDivisor = 8
	requestMemoryDivisor  = 8
	relayMemoryDivisor    = 16
	payloadMemoryDivisor  = 16
)

const (
	// cacheMemoryDivisor caps the store's cache at a fraction of the memory limit, because the cache never shrinks.
	cacheMemoryDivisor = 4
	// minMemory is what an idle node needs for its store and its heap.
	minMemory = 80 * admit.MB

	// idleConnsDivisor caps each of the two connection pools at a fraction of the file descriptors, leaving the rest for clients.
	idleConnsDivisor = 16
	// minDescriptors is the least that a busy node needs. Each attempt, client connection and stream uses a descriptor.
	minDescriptors = 4096
)

// MemoryLimit returns the process memory, in bytes, above which the node rejects new jobs. Zero means no limit.
func (n *Node) MemoryLimit() int64 {
	if n.cfg.MemoryLimitMB == Auto {
		return admit.AutoMemory(admit.MachineMemory(os.DirFS("/")))
	}
	return int64(n.cfg.MemoryLimitMB) * admit.MB
}

func (n *Node) warnIfLowMemory() {
	if limit := n.MemoryLimit(); limit > 0 && limit < minMemory {
		n.deps.Logger.Warn("the memory limit is so low that even an idle node may reject new jobs",
			"limit_mb", limit/admit.MB, "recommended_mb", minMemory/admit.MB)
	}
}

// cacheBytes returns the size of the store's cache.
func (n *Node) cacheBytes() int64 {
	size := int64(n.cfg.Pebble.CacheMB) * admit.MB
	if limit := n.MemoryLimit(); limit > 0 {
		return min(size, limit/cacheMemoryDivisor)
	}
	return size
}

// newMemoryBudget returns the budget for the large bodies of one queue kind.
func (n *Node) newMemoryBudget(kind job.Line, divisor int64) *dispatch.Room {
	labels := prometheus.Labels{"line": kind.String()}
	return dispatch.NewRoom(n.MemoryLimit()/divisor, prometheus.WrapRegistererWith(labels, n.deps.Registry))
}

// dbLimit returns the store size above which the node rejects new jobs, in the form of admit.Limits.
func (n *Node) dbLimit() int64 {
	if n.cfg.DBMaxBytes == Auto {
		return admit.Auto
	}
	return int64(n.cfg.DBMaxBytes)
}

// diskSpace returns the free and the total bytes of the volume that holds DB_PATH.
func (n *Node) diskSpace() (free, total int64, err error) {
	u, err := n.deps.FS.GetDiskUsage(n.cfg.DBPath)
	return int64(u.AvailBytes), int64(u.TotalBytes), err
}

// checkFreeSpace makes the node unready while its volume is full, even if no write has failed yet.
func (p *parts) checkFreeSpace() error {
	if p.gate.DiskIsFull() {
		return fault.New(fault.Unavailable, "the disk is full")
	}
	return nil
}

// full reports whether the node rejects all new work for lack of memory or disk space.
func (p *parts) full() bool {
	return storeFull(p.local) || p.gate.CheckDisk() != nil || p.gate.CheckMemory() != nil
}

// idleConns returns how many idle connections a pool may keep. Zero selects the pool's default.
func (n *Node) idleConns() int {
	if n.deps.Descriptors == 0 {
		return 0
	}
	return int(max(1, min(n.deps.Descriptors/idleConnsDivisor, math.MaxInt32)))
}

func (n *Node) warnIfFewDescriptors() {
	if limit := n.deps.Descriptors; limit > 0 && limit < minDescriptors {
		n.deps.Logger.Warn("the limit on open files is low; raise it (ulimit -n), or clients will wait under load",
			"limit", limit, "recommended", minDescriptors)
	}
}
