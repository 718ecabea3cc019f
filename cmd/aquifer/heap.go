package main

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// busyHeapBytes is the size up to which a busy node's heap may grow between collections, if that is at most a third of the memory limit.
	busyHeapBytes = 160 << 20
	// busyAllocBytes is the allocation in a second from which a node counts as busy. About 200 jobs a second reach it.
	busyAllocBytes = 4 << 20
)

// paceCollector trades memory for CPU time while the node is busy, until ctx ends. limit is the node's memory limit. A limit of 0 changes
// nothing, because the free memory is then unknown.
func (p *process) paceCollector(ctx context.Context, limit int64) {
	if limit == 0 || p.env("GOGC") != "" {
		return
	}
	limit = min(limit, debug.SetMemoryLimit(-1))
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	read := func(i int) int64 { return int64(samples[i].Value.Uint64()) } //nolint:gosec // a byte count fits
	metrics.Read(samples)
	percent, allocated := gcPercent, int64(0)
	for range ctxtime.Rounds(ctx, time.Second) {
		before := read(0)
		metrics.Read(samples)
		allocated = max(read(0)-before, allocated*19/20) // a pause of some seconds changes nothing
		if next := gcPercentFor(allocated, read(1)+read(2), limit); next != percent {
			percent = next
			debug.SetGCPercent(percent)
		}
	}
}

// gcPercentFor returns the GOGC for a node that allocates the given bytes a second. A heap that is large by itself
// gets no extra room, because it is rarely collected anyway.
func gcPercentFor(allocated, live, limit int64) int {
	const step = 20 // each change stops the world
	if allocated < busyAllocBytes || live == 0 {
		return gcPercent
	}
	percent := int(100 * (min(busyHeapBytes, limit/3) - live) / live)
	return max(gcPercent, min(percent-percent%step, 400))
}
