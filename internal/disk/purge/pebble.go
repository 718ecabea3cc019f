package purge

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/aquifer-fleet/aquifer/internal/chans"
)

const (
	// maxStepBytes is the table size that one manual compaction covers. Pebble prefers manual compactions to its own, so
	// a single large one would let level 0 grow until writes stall.
	maxStepBytes = 32 << 20
	// stepDivisor limits a step to a part of a small volume, because a compaction needs free space for its output.
	stepDivisor = 32
)

// Pebble purges a Pebble database. The database must have no snapshots, which would keep deleted values.
type Pebble struct {
	DB *pebble.DB
	// FS must be the database's file system.
	FS  *LogFS
	Dir string
	// Kinds holds the first bytes of the keys whose deleted values must leave the disk. The keys themselves may stay, in
	// tombstones and as table bounds in the manifest.
	Kinds string
	// Overwritten holds those of Kinds whose overwritten values must leave the disk too. No tombstone shows where they
	// are, so all their tables move to the last level.
	Overwritten string
}

// Purge removes the values that were deleted before the call from the logs and tables. It returns the bytes that it rewrote.
//
// A flush drops a value whose tombstone is in the same memtable. Any other deleted value is in an older table than its tombstone,
// so compacting the tombstone to the last level drops it.
func (p Pebble) Purge(ctx context.Context) (cost int64, err error) {
	p.FS.retire()
	flushed, err := p.DB.AsyncFlush()
	if err != nil {
		return 0, err
	}
	if !chans.Await(ctx, flushed) {
		return 0, context.Cause(ctx)
	}
	if err := p.FS.removeRetired(p.Dir); err != nil {
		return 0, err
	}
	before := p.compactedBytes()
	for _, kind := range []byte(p.Kinds) {
		if err = p.compact(ctx, []byte{kind}, []byte{kind + 1}); err != nil {
			break
		}
	}
	return p.compactedBytes() - before, err
}

func (p Pebble) compactedBytes() int64 { return int64(p.DB.Metrics().Total().TableBytesCompacted) }

// compact moves the tombstones between two keys to the last level.
func (p Pebble) compact(ctx context.Context, start, end []byte) error {
	levels, err := p.DB.SSTables(pebble.WithKeyRangeFilter(start, end))
	if err != nil {
		return err
	}
	size := uint64(maxStepBytes)
	if use, err := p.FS.GetDiskUsage(p.Dir); err == nil {
		size = min(size, use.TotalBytes/stepDivisor)
	}
	for _, s := range steps(slices.Concat(levels...), start, end, size) {
		// Compact descends only one level below the range's lowest table, while other compactions may move values further.
		for pass, done := 0, false; pass < len(levels) && !done; pass++ {
			if done, err = p.compactOnce(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// compactOnce compacts a step if it has tombstones above the last level. It reports whether they have certainly reached that level.
func (p Pebble) compactOnce(ctx context.Context, s step) (done bool, err error) {
	levels, err := p.DB.SSTables(pebble.WithKeyRangeFilter(s.start, s.end), pebble.WithProperties())
	if err != nil {
		return false, err
	}
	last := len(levels) - 1
	overwritten := strings.IndexByte(p.Overwritten, s.start[0]) >= 0
	hidesValues := func(t pebble.SSTableInfo) bool { return overwritten || t.Properties.NumDeletions > 0 }
	if !slices.ContainsFunc(slices.Concat(levels[:last]...), hidesValues) {
		return true, nil
	}
	// A compaction that fills the disk would fail the writes beside it.
	if use, err := p.FS.GetDiskUsage(p.Dir); err == nil && use.AvailBytes < s.bytes {
		return false, fmt.Errorf("a compaction in %s needs %d free bytes, got %d", p.Dir, s.bytes, use.AvailBytes)
	}
	return len(levels[last]) > 0, p.DB.Compact(ctx, s.start, s.end, true)
}

// step is the key range of one manual compaction.
type step struct {
	start, end []byte
	bytes      uint64 // the size of the tables that start in it
}

// steps divides a key range, which the tables overlap, into steps of about the given size.
func steps(tables []pebble.SSTableInfo, start, end []byte, size uint64) (list []step) {
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	next := step{start: start, end: end}
	for _, t := range tables {
		if key := t.Smallest.UserKey; next.bytes >= size && bytes.Compare(key, next.start) > 0 {
			list = append(list, step{next.start, key, next.bytes})
			next = step{start: key, end: end}
		}
		next.bytes += t.Size
	}
	return append(list, next)
}
