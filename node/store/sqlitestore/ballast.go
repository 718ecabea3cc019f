package sqlitestore

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
)

// maxBallastBytes is enough to record about a thousand interrupted attempts without a checkpoint.
const maxBallastBytes = 16 << 20

// ballast is a file that reserves disk space while the store is open. The next process deletes it, so that a node can record the
// attempts that a crash interrupted even if the disk is full. Open and Close own it, and syncLoop in between.
type ballast struct {
	database string
	size     uint64
	complete bool // the file has its full size
}

func (b *ballast) path() string { return b.database + "-ballast" }

// allocate creates or grows the file. On a nearly full disk it takes half of the space, which leaves some for this process and
// some for the next.
func (b *ballast) allocate() {
	if b.complete {
		return
	}
	use, err := vfs.Default.GetDiskUsage(b.database)
	full := min(use.TotalBytes/16, maxBallastBytes)
	size := min(full, (use.AvailBytes+b.size)/2)
	if err != nil || size < full && size <= 2*b.size {
		return
	}
	f, err := private.FS(vfs.Default).Create(b.path(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return
	}
	if err := errors.Join(f.Preallocate(0, int64(size)), f.Close()); err == nil || errors.Is(err, errors.ErrUnsupported) {
		b.size, b.complete = size, size == full
	}
}

// release deletes the file. A file that remains only takes space.
func (b *ballast) release() { _ = os.Remove(b.path()) }
