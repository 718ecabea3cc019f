package purge

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/failstop"
)

const (
	// copyTableBytes is the size of a table in a copy.
	copyTableBytes = 8 << 20
	// copyMargin is the free space that a copy must leave for the stores, or an eighth of a smaller volume.
	copyMargin = 64 << 20
)

// CopyPebble creates a database in dir with the records that are live in from at the time of the call. Pebble's own checkpoint
// would link whole tables and logs, with the deleted records in them. After an error, dir does not exist.
func CopyPebble(ctx context.Context, from *pebble.DB, fsys vfs.FS, dir string) (err error) {
	if _, err := fsys.Stat(dir); err == nil {
		return &fs.PathError{Op: "copy", Path: dir, Err: fs.ErrExist}
	}
	it, err := from.NewIter(nil)
	if err != nil {
		return err
	}
	guarded := &failstop.FS{FS: fsys}
	defer func() {
		if err = errors.Join(guarded.Failure(), err, it.Close()); err != nil {
			_ = fsys.RemoveAll(dir) // the cause matters more
		}
	}()
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	opts := &pebble.Options{FS: guarded, FormatMajorVersion: from.FormatMajorVersion(), DisableAutomaticCompactions: true, Logger: quietLogger{}}
	opts.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	opts.EnsureDefaults()
	var tables []string
	for it.First(); it.Valid(); {
		name := fsys.PathJoin(dir, "table-"+strconv.Itoa(len(tables)))
		if err := errors.Join(context.Cause(ctx), checkRoom(fsys, dir)); err != nil {
			return err
		}
		if err := writeTable(fsys, name, it, opts.MakeWriterOptions(0, from.TableFormat())); err != nil {
			return err
		}
		tables = append(tables, name)
	}
	to, err := pebble.Open(dir, opts)
	if err != nil {
		return err
	}
	if len(tables) > 0 {
		err = to.Ingest(ctx, tables) // which renames them
	}
	return errors.Join(err, to.Close())
}

func checkRoom(fsys vfs.FS, dir string) error {
	use, err := fsys.GetDiskUsage(dir)
	if needed := min(copyMargin, use.TotalBytes/8) + copyTableBytes; err == nil && use.AvailBytes < needed {
		return fmt.Errorf("%w: a copy of the live records must leave %d bytes free, got %d", syscall.ENOSPC, needed, use.AvailBytes)
	}
	return nil
}

// writeTable writes records from the iterator's position into a new table, until it is full or the iterator ends.
func writeTable(fsys vfs.FS, name string, it *pebble.Iterator, opts sstable.WriterOptions) error {
	f, err := fsys.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	// Writing back as the table grows keeps its final sync from delaying the syncs of the stores.
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: 512 << 10})
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), opts)
	for ; err == nil && it.Valid() && w.Raw().EstimatedSize() < copyTableBytes; it.Next() {
		err = w.Set(it.Key(), it.Value()) // an unreadable value fails the iterator
	}
	return errors.Join(err, w.Close())
}

// quietLogger discards Pebble's messages about a copy, whose errors are returned.
type quietLogger struct{}

func (quietLogger) Infof(string, ...any)  {}
func (quietLogger) Errorf(string, ...any) {}

// Fatalf must not return. Write errors never reach Pebble, so only a broken invariant leads here.
func (quietLogger) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...)) //nolint:forbidigo // Pebble cannot continue
}
