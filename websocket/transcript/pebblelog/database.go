package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/disk/failstop"
	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
)

const (
	memtableBytes = 4 << 20
	// cacheBytes includes the memtables, which Pebble charges to the block cache.
	cacheBytes = 16 << 20
)

// database is one open Pebble database with the file system that shields it from write errors.
type database struct {
	*pebble.DB
	fs     *failstop.FS
	purges *purge.Schedule
	files  purge.Pebble
	purged chan struct{} // capacity 1; signals that a purge has ended
	// onePurge serializes the purges. One would otherwise delete a log that another has retired and not yet flushed.
	onePurge sync.Mutex
	// history is a random number, which differs each time that a database is opened.
	history uint64
	cache   cache

	// lifetime ends when Close starts. Close then waits for the purges, and for the calls of use, which hold open for reading.
	lifetime context.Context
	stop     context.CancelCauseFunc
	purging  sync.WaitGroup
	open     sync.RWMutex
}

func openDatabase(cfg Config) (*database, error) {
	// Create the directory here, so that Pebble never works on top of one that is missing.
	if err := cfg.FS.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	private.RestrictDatabase(cfg.FS, cfg.Logger, cfg.Dir)
	fs, log := &failstop.FS{FS: private.FS(cfg.FS)}, pebbleLogger{cfg.Logger}
	report := func(err error) {
		if fs.Failure() == nil { // otherwise it is a consequence of a failure that is already logged
			log.Errorf("%v", err)
		}
	}
	logs := &purge.LogFS{FS: fs}
	opts := &pebble.Options{
		FS: logs, Logger: log, FormatMajorVersion: pebble.FormatColumnarBlocks,
		CacheSize: cacheBytes, MemTableSize: memtableBytes, MemTableStopWritesThreshold: 3,
		L0CompactionThreshold: 8, L0StopWritesThreshold: 32,
		EventListener: &pebble.EventListener{
			BackgroundError: report,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { report(info.Details) },
		},
	}
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // each new command looks up an ID that is absent
	}
	db, err := pebble.Open(cfg.Dir, opts)
	if err != nil {
		return nil, errors.Join(fs.Failure(), err)
	}
	if err := fs.Failure(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	d := &database{DB: db, fs: fs, purges: purge.NewSchedule(), purged: make(chan struct{}, 1), history: rand.Uint64()}
	d.lifetime, d.stop = context.WithCancelCause(context.Background())
	d.files = purge.Pebble{DB: db, FS: logs, Dir: cfg.Dir, Kinds: string(prefixTranscript)}
	d.purging.Go(func() { d.purges.Run(d.lifetime, cfg.Logger, d.purge) })
	return d, nil
}

// purge removes expired and trimmed entries from the disk.
func (d *database) purge(ctx context.Context) (cost int64, _ error) {
	d.onePurge.Lock()
	defer d.onePurge.Unlock()
	defer chans.Notify(d.purged)
	return d.files.Purge(ctx)
}

// use keeps the database open while f works on it outside the committer. The context of f ends when Close starts.
func (d *database) use(ctx context.Context, f func(context.Context) error) error {
	d.open.RLock()
	defer d.open.RUnlock()
	if err := context.Cause(d.lifetime); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.lifetime, func() { cancel(context.Cause(d.lifetime)) })()
	return errors.Join(f(ctx), d.fs.Failure())
}

// Close aborts a running purge or copy, and closes the database.
func (d *database) Close() error {
	d.stop(errStopped)
	d.purging.Wait()
	d.open.Lock()
	defer d.open.Unlock()
	return d.DB.Close()
}

// usage is the size of a database in bytes.
type usage struct{ disk, live, memory int64 }

// usage also reports whether a flush or a compaction is running.
func (d *database) usage() (_ usage, busy bool) {
	m := d.Metrics()
	u := usage{disk: int64(m.DiskSpaceUsage()), live: int64(m.Table.Local.LiveSize + m.WAL.Size)}
	if cgo {
		u.memory = m.BlockCache.Size + int64(m.MemTable.Size+m.MemTable.ZombieSize)
	}
	return u, m.Flush.NumInProgress+m.Compact.NumInProgress > 0
}

type pebbleLogger struct{ log *slog.Logger }

func (pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("transcript database error", "error", fmt.Sprintf(format, args...))
}

// Fatalf must not return. Write errors never reach Pebble, so only a broken invariant leads here.
func (pebbleLogger) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...)) //nolint:forbidigo // Pebble cannot continue
}
