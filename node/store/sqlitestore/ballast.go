package sqlitestore

import (
	"errors"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/private"
)

// maxBallastBytes is enough to record about a thousand interrupted attempts without a checkpoint.
const maxBallastBytes = 16 << 20

// ballast is a file that reserves disk space while the store is open. The next process deletes it, so that a node can record the
// attempts that a crash interrupted even if the disk is full. Open and Close own it, and syncLoop in between.
type ballast struct {
	database  string
	allocated bool
}

func (b *ballast) path() string { return b.database + "-ballast" }

// allocate creates the file if it is missing and the volume has plenty of room. After a failure, a later call tries again.
func (b *ballast) allocate() {
	if b.allocated {
		return
	}
	use, err := vfs.Default.GetDiskUsage(b.database)
	size := min(use.TotalBytes/16, maxBallastBytes)
	if err != nil || use.AvailBytes < 3*size {
		return
	}
	f, err := private.FS(vfs.Default).Create(b.path(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return
	}
	err = errors.Join(f.Preallocate(0, int64(size)), f.Close())
	b.allocated = err == nil || errors.Is(err, errors.ErrUnsupported)
}

// release deletes the file. A file that remains only takes space.
func (b *ballast) release() {
	_ = os.Remove(b.path())
	b.allocated = false
}
