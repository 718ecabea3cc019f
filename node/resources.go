package node

import (
	"math"
	"os"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/connlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/sendlimit"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Each memory budget for large bodies is the memory limit divided by one of these numbers. They allow for copies. A response
// is in memory once after it has arrived and again in the batch that stores it. A webhook payload is also copied as text and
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
	// storeFilesDivisor does the same for the tables that the store keeps open.
	storeFilesDivisor = 16
	// Clients leave baseReserve descriptors and a quarter of all, up to maxReserve, to the store, the pools, jobs and peers.
	baseReserve, maxReserve = 128, 16384
	// Jobs and webhooks leave baseSendReserve descriptors and an eighth of all, up to maxSendReserve, to the store, peers and new clients.
	baseSendReserve, maxSendReserve = 64, 4096
	// socketBytes is the memory that a route's WebSocket or standing stream is assumed to need.
	socketBytes = 100 << 10
	// minDescriptors is the least that a busy node needs. Each attempt, client connection and stream uses a descriptor.
	minDescriptors = 4096
)

func (e *env) memoryLimit() int64 {
	if e.cfg.MemoryLimitMB == Auto {
		return admit.AutoMemory(admit.MachineMemory(os.DirFS("/")))
	}
	return int64(e.cfg.MemoryLimitMB) * admit.MB
}

func (e *env) warnIfLowMemory() {
	if limit := e.memoryLimit(); limit > 0 && limit < minMemory {
		e.deps.Logger.Warn("the memory limit is so low that even an idle node may reject new jobs",
			"limit_mb", limit/admit.MB, "recommended_mb", minMemory/admit.MB)
	}
}

// cacheBytes returns the size of the store's cache.
func (e *env) cacheBytes() int64 {
	size := int64(e.cfg.Pebble.CacheMB) * admit.MB
	if limit := e.memoryLimit(); limit > 0 {
		return min(size, limit/cacheMemoryDivisor)
	}
	return size
}

// newMemoryBudget returns the budget for the large bodies of one queue kind.
func (e *env) newMemoryBudget(kind job.Line, divisor int64) *dispatch.Room {
	labels := prometheus.Labels{"line": kind.String()}
	return dispatch.NewRoom(e.memoryLimit()/divisor, prometheus.WrapRegistererWith(labels, e.deps.Registry))
}

// dbLimit returns the store size above which the node rejects new jobs, in the form of admit.Limits.
func (e *env) dbLimit() int64 {
	if e.cfg.DBMaxBytes == Auto {
		return admit.Auto
	}
	return int64(e.cfg.DBMaxBytes)
}

// diskSpace returns the free and the total bytes of the volume that holds DB_PATH.
func (e *env) diskSpace() (free, total int64, err error) {
	u, err := e.deps.FS.GetDiskUsage(e.cfg.DBPath)
	return int64(u.AvailBytes), int64(u.TotalBytes), err
}

// idleConns returns how many idle connections a pool may keep. Zero selects the pool's default.
func (e *env) idleConns() int {
	if e.deps.Descriptors == 0 {
		return 0
	}
	return int(max(1, min(e.deps.Descriptors/idleConnsDivisor, math.MaxInt32)))
}

// storeFiles returns how many files the store may keep open. Zero selects its default.
func (e *env) storeFiles() int {
	const pebbleDefault = 1000
	return int(min(e.deps.Descriptors/storeFilesDivisor, pebbleDefault))
}

// newConnLimiter returns nil if the limit on open files is unknown.
func (e *env) newConnLimiter() *connlimit.Limiter {
	if e.deps.Descriptors == 0 {
		return nil
	}
	all := int64(min(e.deps.Descriptors, math.MaxInt32))
	return connlimit.New(all-min(baseReserve+all/4, maxReserve), e.deps.Logger)
}

// newSendLimiter returns nil if the limit on open files is unknown.
func (e *env) newSendLimiter(client *egress.Client, bodies *tempfile.Dir) *sendlimit.Limiter {
	if e.deps.Descriptors == 0 {
		return nil
	}
	all := int(min(e.deps.Descriptors, math.MaxInt32))
	return &sendlimit.Limiter{
		Budget: all - min(baseSendReserve+all/8, maxSendReserve, all/2), Logger: e.deps.Logger,
		Conns: func() int { return e.conns.Conns() + client.Conns() + bodies.Files() }, CloseIdle: client.CloseIdleHTTP2,
	}
}

// portSockets returns how many WebSockets and standing streams fit the descriptors and half of the memory. It returns 0 if the
// operator has set a limit.
func (e *env) portSockets() int {
	if e.cfg.hasSocketLimit() {
		return 0
	}
	limit := int64(math.MaxInt32)
	if memory := e.memoryLimit(); memory > 0 {
		limit = max(memory/2/socketBytes, int64(e.cfg.WebSocket.MaxClientConnections))
	}
	if e.conns != nil {
		limit = min(limit, e.conns.MaxSockets())
	}
	return int(limit)
}

func (e *env) warnIfFewDescriptors() {
	if limit := e.deps.Descriptors; limit > 0 && limit < minDescriptors {
		e.deps.Logger.Warn("the limit on open files is low; raise it (ulimit -n), or clients will wait under load",
			"limit", limit, "recommended", minDescriptors)
	}
}

// routeSocketMemory charges the buffers of routes' WebSockets to the budget for bodies. It is nil without a memory limit.
func (e *env) routeSocketMemory(gate *admit.Gate) *httpcopy.SocketMemory {
	if e.memoryLimit() == 0 {
		return nil
	}
	return &httpcopy.SocketMemory{Budget: gate}
}
