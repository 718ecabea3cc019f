package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/disk/compaction"
	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

const (
	// cacheBytes includes the memtables, which Pebble charges to the block cache.
	cacheBytes   = 16 << 20
	maxMemtables = 3
	// At stallSublevels of level 0, Pebble blocks writes until a compaction has ended.
	stallSublevels = 32
	// compactionPause follows a failed compaction, which Pebble would retry at once.
	compactionPause = 5 * time.Second
)

// database is one open Pebble database with the file system that shields it from write errors.
type database struct {
	*pebble.DB
	fs     *volume
	purges *purge.Schedule
	files  purge.Pebble
	purged chan struct{} // capacity 1; signals that a purge has ended
	// onePurge serializes the purges. One would otherwise delete a log that another has retired and not yet flushed.
	onePurge sync.Mutex
	// history is a random number, which differs each time that a database is opened.
	history uint64
	commits uint64 // of this history, as transcriptmove.Stamp counts them; belongs to the committer
	cache   cache

	compactions   compaction.Scheduler
	compactionErr atomic.Pointer[error] // nil if the latest compaction has succeeded

	// lifetime ends when Close starts. Close then waits for the purges, and for the calls of use, which hold open for reading.
	lifetime context.Context
	stop     context.CancelCauseFunc
	purging  sync.WaitGroup
	open     sync.RWMutex
}

// openForWriting opens or creates the database. Without room it does not try, because a failed start leaves tables behind.
func openForWriting(cfg Config) (*database, error) {
	// Create the directory here, so that Pebble never works on top of one that is missing.
	if err := cfg.FS.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	private.RestrictDatabase(cfg.FS, cfg.Logger, cfg.Dir)
	d, opts := newDatabase(cfg)
	if err := d.fs.checkRoomToOpen(); err != nil {
		return nil, err
	}
	if err := d.openPebble(opts); err != nil {
		return nil, err
	}
	d.compactions.Start()
	d.purging.Go(func() { d.purges.Run(d.lifetime, cfg.Logger, d.purge) })
	return d, nil
}

// openForReading opens a database that exists. It needs no free space, because it replays the logs into memory.
func openForReading(cfg Config) (*database, error) {
	d, opts := newDatabase(cfg)
	opts.ReadOnly = true
	if err := d.openPebble(opts); err != nil {
		return nil, err
	}
	return d, nil
}

// newDatabase returns a database that is not open yet, and the options for it.
func newDatabase(cfg Config) (*database, *pebble.Options) {
	d := &database{
		fs: newVolume(cfg), purges: purge.NewSchedule(), purged: make(chan struct{}, 1), history: rand.Uint64(),
	}
	d.files = purge.Pebble{FS: &purge.LogFS{FS: d.fs}, Dir: cfg.Dir, Kinds: string(prefixTranscript)}
	log := pebbleLogger{cfg.Logger}
	report := func(err error) {
		if d.fs.Failure() == nil { // otherwise it is a consequence of a failure that is already logged
			log.Errorf("%v", err)
		}
	}
	var retryLog ratelog.Limiter // a compaction without room fails again after each compactionPause
	reportRetried := func(err error) {
		if _, due := retryLog.Allow(time.Minute); due {
			report(err)
		}
	}
	opts := &pebble.Options{
		FS: d.files.FS, Logger: log, FormatMajorVersion: pebble.FormatColumnarBlocks,
		CacheSize: cacheBytes, MemTableSize: d.fs.memtableBytes(), MemTableStopWritesThreshold: maxMemtables,
		L0CompactionThreshold: 8, L0StopWritesThreshold: stallSublevels,
		LBaseMaxBytes: compaction.BaseLevelBytes(d.fs.scale),
		EventListener: &pebble.EventListener{
			BackgroundError: reportRetried,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { report(info.Details) },
			CompactionEnd:   d.compactionEnded,
		},
	}
	opts.TargetFileSizes[0] = d.fs.tableBytes()
	opts.Experimental.CompactionScheduler = &d.compactions
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // each new command looks up an ID that is absent
	}
	return d, opts
}

func (d *database) openPebble(opts *pebble.Options) error {
	db, err := pebble.Open(d.files.Dir, opts)
	if err != nil {
		return errors.Join(d.fs.Failure(), err)
	}
	if err := d.fs.Failure(); err != nil {
		return errors.Join(err, db.Close())
	}
	d.DB, d.files.DB = db, db
	d.lifetime, d.stop = context.WithCancelCause(context.Background())
	return nil
}

func (d *database) compactionEnded(info pebble.CompactionInfo) {
	if info.Err == nil {
		d.compactionErr.Store(nil)
		return
	}
	d.compactionErr.Store(&info.Err)
	d.compactions.Pause(compactionPause)
}

// checkStall returns an error if compactions fail and level 0 is half way to a stall. More writes would then block
// the committer, and with it all reads, until the disk has room.
func (d *database) checkStall() error {
	failure := d.compactionErr.Load()
	if failure == nil || d.Metrics().Levels[0].Sublevels < stallSublevels/2 {
		return nil
	}
	return fmt.Errorf("compactions fail: %w", *failure)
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
