package pebblestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/aquifer-fleet/aquifer/internal/disk/compaction"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// formatVersion is the version of the stored format: the keys, the records and the invariants between them.
const formatVersion = 2

// pebbleFormat is the newest Pebble format whose WAL does not record sync offsets. This store delays the real sync, so the
// recorded offsets would be too high, and Pebble would mistake power loss for corruption.
const pebbleFormat = pebble.FormatColumnarBlocks

const (
	maxMemtable  = 8 << 20 // 4 MiB costs 4% more CPU per job in compactions; 16 MiB gains nothing
	minMemtable  = 1 << 20
	maxMemtables = 3 // unflushed memtables at which writes stall
)

// memtableBytes returns a memtable size that suits the volume: 1/64 of its capacity, within minMemtable and maxMemtable. On a
// small volume, the ballast then takes about a seventh of the space. A smaller Options.MaxBytes takes the place of the capacity,
// because the WAL files, of one memtable each, count against it.
func memtableBytes(o Options) int64 {
	size := int64(maxMemtable)
	if use, err := o.FS.GetDiskUsage(existingAncestor(o)); err == nil {
		size = min(size, int64(use.TotalBytes/64))
	}
	if o.MaxBytes > 0 {
		size = min(size, o.MaxBytes/64)
	}
	return max(size, minMemtable)
}

// existingAncestor returns o.Dir if it exists, and otherwise its nearest existing ancestor.
func existingAncestor(o Options) string {
	dir := o.Dir
	for {
		if _, err := o.FS.Stat(dir); err == nil || o.FS.PathDir(dir) == dir {
			return dir
		}
		dir = o.FS.PathDir(dir)
	}
}

// openPebble opens the database. It converts a fatal error or panic in Pebble to an error.
func openPebble(o Options, v *volume, logs *purge.LogFS) (db *pebble.DB, err error) {
	logger := pebbleLogger{o.Logger, v}
	opts := &pebble.Options{
		FS:                          logs,
		Lock:                        v.lock,
		Logger:                      logger,
		CacheSize:                   o.CacheBytes,
		MaxOpenFiles:                o.MaxOpenFiles,
		FormatMajorVersion:          pebbleFormat,
		MemTableSize:                uint64(memtableBytes(o)),
		MemTableStopWritesThreshold: maxMemtables,
		L0CompactionThreshold:       2 * l0CompactSublevels, // Pebble counts each sublevel twice
		L0StopWritesThreshold:       l0StopSublevels,
		MaxManifestFileSize:         4 << 20,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
		EventListener: &pebble.EventListener{
			WriteStallBegin: v.stalls.begin,
			WriteStallEnd:   v.stalls.end,
			BackgroundError: func(err error) { logger.Errorf("background: %v", err) },
			DataCorruption:  func(info pebble.DataCorruptionInfo) { logger.Errorf("corruption: %v", info) },
		},
	}
	// A compaction needs free space for about ten tables, so they are smaller on a small volume. 2 MiB is Pebble's default.
	opts.TargetFileSizes[0] = int64(opts.MemTableSize / 4)
	if use, err := o.FS.GetDiskUsage(existingAncestor(o)); err == nil {
		opts.LBaseMaxBytes = compaction.BaseLevelBytes(use.TotalBytes)
	}
	opts.Experimental.CompactionScheduler = v.compactions
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case error:
			db, err = nil, p
		default:
			db, err = nil, fatalError{text: fmt.Sprint(p)}
		}
	}()
	if db, err = pebble.Open(o.Dir, opts); err != nil {
		return nil, err
	}
	if found := db.FormatMajorVersion(); found > pebbleFormat {
		err = fmt.Errorf("%w: Pebble's format is %d, this program supports up to %d", store.ErrVersion, found, pebbleFormat)
		return nil, errors.Join(err, db.Close())
	}
	v.compactions.Start()
	return db, nil
}

// pebbleLogger forwards Pebble's errors to the store's logger. It discards informational messages.
type pebbleLogger struct {
	log    *slog.Logger
	volume *volume
}

func (l pebbleLogger) Infof(format string, args ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	if suppressed, ok := l.volume.pebbleErrors.Allow(time.Second); ok { // Pebble retries a failed flush without a pause
		l.log.Error("pebble error", "detail", fmt.Sprintf(format, args...), "suppressed", suppressed)
	}
}

// Fatalf marks the store as failed and never returns, as Pebble requires. The volume hides disk errors from Pebble, so a call
// means a broken invariant, and continuing could destroy data. The calling goroutine blocks until the store is closed and then
// exits. Fatalf does not panic once the store is running: the caller may hold Pebble's locks, so a panic could deadlock before its
// message is printed.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	fatal := fatalError{text: fmt.Sprintf(format, args...)}
	for _, a := range args {
		if err, ok := a.(error); ok {
			fatal.cause = err
		}
	}
	l.log.Error("fatal store error", "error", fatal)
	if !l.volume.running.Load() {
		panic(fatal) //nolint:forbidigo // openPebble recovers and returns it as an error
	}
	l.volume.failFatal(fatal)
	<-l.volume.ended
	runtime.Goexit()
}

// fatalError is an error that Pebble reported through Fatalf or a panic.
type fatalError struct {
	text  string
	cause error // nil if unknown
}

func (e fatalError) Error() string { return "fatal pebble error: " + e.text }
func (e fatalError) Unwrap() error { return e.cause }

func metaKey(name string) []byte { return append([]byte{kindMeta}, name...) }

func setMeta(b *pebble.Batch, name string, value uint64) error {
	return b.Set(metaKey(name), binary.AppendUvarint(nil, value), nil)
}

// meta reads a number from the metadata keys. It returns 0 if the number was never written.
func (s *Store) meta(name string) (uint64, error) {
	value, closer, err := s.db.Get(metaKey(name))
	if errors.Is(err, pebble.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer func() { _ = closer.Close() }()
	n, size := binary.Uvarint(value)
	if size <= 0 {
		return 0, s.corrupt.report(metaKey(name), fmt.Errorf("%w: no number in %q", errMalformed, name))
	}
	return n, nil
}

// checkVersion rejects data in a newer format. It marks a new or older store with the current formatVersion.
func (s *Store) checkVersion() error {
	found, err := s.meta(metaVersion)
	switch {
	case err != nil:
		return err
	case found > formatVersion:
		return fmt.Errorf("%w: the data has version %d, this program supports up to %d",
			store.ErrVersion, found, formatVersion)
	case found == formatVersion:
		return nil
	case found == 0:
		if err := s.checkEmpty(); err != nil {
			return err
		}
	}
	b := s.db.NewBatch()
	defer func() { _ = b.Close() }()
	if found == 0 {
		err = setMeta(b, metaIndexed, 1)
	}
	if err := errors.Join(err, setMeta(b, metaVersion, formatVersion)); err != nil {
		return err
	}
	return b.Commit(pebble.Sync)
}

// checkEmpty rejects another program's database, whose jobs would otherwise seem to have vanished. The version is a store's first key.
func (s *Store) checkEmpty() error {
	it, err := s.db.NewIter(nil)
	if err != nil {
		return err
	}
	if it.First() {
		err = errors.New("another program wrote this Pebble database; use a new directory")
	}
	return errors.Join(err, it.Close())
}

// loadSequence makes the committer continue above every sequence number that an earlier process may have assigned.
func (s *Store) loadSequence() error {
	taken, err := s.meta(metaSequence)
	s.committer.lastSeq.Store(taken)
	s.committer.reservedSeq = job.Order(taken)
	return err
}
