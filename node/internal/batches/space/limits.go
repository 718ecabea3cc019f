// Package space decides whether a user's batch data may grow. It keeps that data from filling the store, its volume or Valkey, and
// one user from taking the room of the others. It does no I/O.
//
// Batch data may fill half of the store, and half of Valkey's maxmemory if the copies are there. One user may take two
// thirds of what the others have left of that. Beyond it, uploads and new batches get 429 with the code batch_storage.
// All batches wait while the disk, the store or Valkey is nearly full.
package space

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	// maxFreeBytes caps the third of a volume that batches leave free. Both are above what admission control leaves free, so
	// batches stop before other calls do.
	maxFreeBytes = 384 << 20
	retryAfter   = 5 * time.Second
)

// Gauge is the size of a store and its limit, in bytes. A Limit of 0 means that there is none.
type Gauge struct{ Used, Limit int64 }

// Readings describes where a node keeps its data.
type Readings struct {
	// Node is the node's ID.
	Node string
	// Store is the node's own store, and Valkey holds the copies of all nodes.
	Store, Valkey Gauge
	// Free and Volume are the free and total bytes of the store's file system. Volume is 0 if they are unknown.
	Free, Volume int64
	// Full is set while the store rejects new jobs for lack of space.
	Full bool
}

// CheckVolume returns a fault unless the volume has room for so many more bytes.
func (r Readings) CheckVolume(bytes int64) error {
	if r.Full || r.Volume > 0 && r.Free-bytes < min(r.Volume/3, maxFreeBytes) {
		return r.DiskFull()
	}
	return nil
}

// DiskFull returns the fault for a volume without room.
func (r Readings) DiskFull() error {
	return &fault.Error{
		Kind: fault.Unavailable, RetryAfter: retryAfter, Limit: &fault.Limit{Reason: batchwire.ReasonDiskFull},
		Detail: fmt.Sprintf("the disk is full, or nearly so: node %s has %s free", r.Node, megabytes(r.Free)),
	}
}

// demand is what batches ask of one store, in bytes.
type demand struct {
	own, others int64 // the batch data of one user and of all others, with what is unwritten
	unwritten   int64 // what the store's size does not include yet
}

// check returns a fault unless the store with the given name has room for d.
//
// All batch data gets half of the limit, because a compaction needs room for a second copy. A user gets two thirds of what the
// others leave of that half, so the next user always finds room. Batches also leave the last fifth to other calls, whatever has
// filled the rest.
func (g Gauge) check(name string, d demand) error {
	share, most := max(g.Limit/2-d.others, 0)/3*2, g.Limit/5*4
	switch {
	case g.Limit == 0:
		return nil
	case d.own > share:
		detail := fmt.Sprintf("your files and batches need more than your %s of %s; delete some", megabytes(share), name)
		return rejection(detail, share, d.own)
	case g.Used+d.unwritten > most:
		detail := fmt.Sprintf("%s is too full for batches: it holds %s of %s", name, megabytes(g.Used), megabytes(g.Limit))
		return rejection(detail, most, g.Used+d.unwritten)
	}
	return nil
}

func rejection(detail string, limit, current int64) error {
	return &fault.Error{
		Kind: fault.Overloaded, Detail: detail, RetryAfter: retryAfter,
		Limit: &fault.Limit{Reason: batchwire.ReasonStorage, Limit: limit, Current: current},
	}
}

func megabytes(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/(1<<20)) }
