package pebblelog

import (
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/compaction"
	"github.com/aquifer-fleet/aquifer/internal/disk/failstop"
	"github.com/aquifer-fleet/aquifer/internal/disk/private"
)

const (
	// The sizes of a database's parts follow that of its volume, from smallVolume to compaction.LargeVolume.
	smallVolume      = 64 << 20
	maxMemtableBytes = 4 << 20
)

// volume is the file system of one open database, which shares the disk with the store of jobs.
//
// A compaction needs free space for all its output before it frees its input. With Pebble's default sizes that is up to
// 100 MB, so a small volume gets smaller memtables, levels and tables.
//
// A compaction that still lacks room fails alone: Pebble deletes its output, and the database stays open. It also leaves
// the room that opening needs. Pebble deletes the tables of an interrupted compaction only after it has flushed its
// logs, so a database whose compaction had filled the disk would never open again.
//
// Any other failed write stops the database, as failstop.FS describes.
type volume struct {
	*failstop.FS
	dir   string
	scale uint64 // the size of the volume, from smallVolume to compaction.LargeVolume
}

func newVolume(cfg Config) *volume {
	v := &volume{FS: &failstop.FS{FS: private.FS(cfg.FS)}, dir: cfg.Dir, scale: compaction.LargeVolume}
	if use, err := v.GetDiskUsage(v.dir); err == nil {
		v.scale = min(max(use.TotalBytes, smallVolume), compaction.LargeVolume)
	}
	return v
}

func (v *volume) memtableBytes() uint64 { return min(v.scale/128, maxMemtableBytes) }

// tableBytes is Pebble's default on a large volume.
func (v *volume) tableBytes() int64 { return int64(v.scale / 512) }

// openBytes returns the free space that opening needs: for the tables of all memtables, and for a new log.
func (v *volume) openBytes() uint64 { return (maxMemtables + 1) * v.memtableBytes() }

// checkRoomToOpen returns ENOSPC if the volume has less than openBytes.
func (v *volume) checkRoomToOpen() error { return v.checkFree(v.openBytes()) }

// checkFree returns ENOSPC if the volume is known to have less free space.
func (v *volume) checkFree(bytes uint64) error {
	use, err := v.GetDiskUsage(v.dir)
	if err == nil && use.AvailBytes < bytes {
		return fmt.Errorf("%w: %s needs %d free bytes, got %d", syscall.ENOSPC, v.dir, bytes, use.AvailBytes)
	}
	return nil
}

// Create implements vfs.FS.
func (v *volume) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category != "pebble-compaction" || v.Failure() != nil {
		return v.FS.Create(name, category)
	}
	f, err := v.FS.FS.Create(name, category) // below failstop, which would hide its errors from Pebble
	if err != nil {
		return nil, err
	}
	return &compactionOutput{File: f, volume: v}, nil
}

// compactionOutput is a table whose write errors reach Pebble.
type compactionOutput struct {
	vfs.File
	volume  *volume
	allowed uint64 // the bytes that may be written before the free space is checked again
}

func (f *compactionOutput) Write(p []byte) (int, error) {
	size := uint64(len(p))
	if size > f.allowed {
		next := max(size, f.volume.memtableBytes()/4)
		if err := f.volume.checkFree(f.volume.openBytes() + next); err != nil {
			return 0, err
		}
		f.allowed = next
	}
	f.allowed -= size
	return f.File.Write(p)
}
