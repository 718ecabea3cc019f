package holder

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/disk/failstop"
	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A key is a kind, a ward's ID, a zero byte and a name. A value is CBOR, unless it comes from the ward.
const (
	kindRecord      byte = 'w' // no name: the ward's record
	kindCheckpoints byte = 'c' // no name: replication.Lease.Checkpoints
	kindEntry       byte = 'e' // job ID: the copy's entry
	kindJob         byte = 'j' // job ID: replication.Write.Job
	kindState       byte = 's' // job ID: replication.Write.State
	kindPayload     byte = 'p' // job ID: replication.Write.Payload
	kindKey         byte = 'k' // replication.Write.Key: the ID of the latest job with that idempotency key
	kindTaken       byte = 't' // job ID: the version under which this node has taken the job
	kindOwn         byte = 'o' // no name: this node's own state as a ward
)

const (
	cacheBytes    = 12 << 20 // with the memtables
	memtableBytes = 4 << 20
	maxOpenFiles  = 100
)

func prefixOf(kind byte, node string) []byte {
	return append(append(append(make([]byte, 0, len(node)+34), kind), node...), 0)
}

func keyOf(kind byte, node string, id job.ID) []byte { return append(prefixOf(kind, node), id[:]...) }

// boundsOf returns the range of a ward's keys of one kind.
func boundsOf(kind byte, node string) (start, end []byte) {
	start, end = prefixOf(kind, node), prefixOf(kind, node)
	end[len(end)-1] = 1
	return start, end
}

// database is an open Pebble database. A commit returns once the operating system has it, so it outlasts a crash of the
// process. After the first failed write, such as on a full disk, every commit fails until the database is opened again.
type database struct {
	*pebble.DB
	failstop *failstop.FS
	logs     *lazyLogs
	files    purge.Pebble
}

func openDatabase(fs vfs.FS, dir string, logger *slog.Logger) (*database, error) {
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	private.RestrictDatabase(fs, logger, dir)
	d := &database{failstop: &failstop.FS{FS: fs}}
	d.logs = &lazyLogs{FS: d.failstop}
	content := string([]byte{kindJob, kindState, kindPayload})
	d.files = purge.Pebble{FS: &purge.LogFS{FS: d.logs}, Dir: dir, Kinds: content, Overwritten: string(kindJob)}
	log := pebbleLogger{logger, d.failstop}
	options := &pebble.Options{
		FS: d.files.FS, Logger: log, FormatMajorVersion: pebble.FormatColumnarBlocks,
		CacheSize: cacheBytes, MemTableSize: memtableBytes, MaxOpenFiles: maxOpenFiles,
		L0CompactionThreshold: 8, L0StopWritesThreshold: 64,
		EventListener: &pebble.EventListener{
			BackgroundError: func(err error) { log.Errorf("%v", err) },
			DataCorruption:  func(info pebble.DataCorruptionInfo) { log.Errorf("%v", info.Details) },
		},
	}
	for i := range options.Levels {
		options.Levels[i].FilterPolicy = bloom.FilterPolicy(10) // each new copy looks up an ID that is absent
	}
	db, err := pebble.Open(dir, options)
	if err != nil {
		return nil, errors.Join(d.failstop.Failure(), err)
	}
	if err := d.failstop.Failure(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	d.DB, d.files.DB = db, db
	return d, nil
}

// commit applies a batch. With durable, it also waits for the disk.
func (d *database) commit(b *pebble.Batch, durable bool) error {
	if err := b.Commit(pebble.Sync); err != nil {
		return err
	}
	d.logs.dirty.Store(true)
	if durable {
		d.logs.sync()
	}
	return d.failstop.Failure()
}

// get returns a copy of a value, or nil if the key is absent.
func (d *database) get(key []byte) ([]byte, error) {
	value, closer, err := d.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	return append([]byte{}, value...), nil
}

// decode reads a value into v, and reports whether the key exists.
func (d *database) decode(key []byte, v any) (found bool, _ error) {
	value, err := d.get(key)
	if value == nil {
		return false, err
	}
	return true, cbor.Unmarshal(value, v)
}

func put(b *pebble.Batch, key []byte, v any) {
	value, _ := cbor.Marshal(v) // every stored type can be encoded
	_ = b.Set(key, value, nil)  // a batch without an index cannot fail
}

// each calls visit for a ward's keys of one kind that follow a job ID, until it returns false or an error.
func (d *database) each(kind byte, node string, after job.ID, visit func(job.ID, []byte) (bool, error)) error {
	start, end := boundsOf(kind, node)
	lower := start
	if !after.IsZero() {
		lower = append(keyOf(kind, node, after), 0)
	}
	it, err := d.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: end})
	if err != nil {
		return err
	}
	for more := it.First(); more && err == nil; more = more && it.Next() {
		var id job.ID
		copy(id[:], it.Key()[len(start):])
		more, err = visit(id, it.Value())
	}
	return errors.Join(err, it.Close())
}

func (d *database) purge(ctx context.Context) (int64, error) { return d.files.Purge(ctx) }

// lazyLogs is a file system whose write-ahead logs reach the disk only in sync, and when they are closed.
type lazyLogs struct {
	vfs.FS
	dirty   atomic.Bool
	current atomic.Pointer[lazyLog]
}

type lazyLog struct {
	vfs.File
	sem    chan struct{} // a one-slot semaphore that keeps a sync apart from Close
	closed bool
}

func (l *lazyLogs) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := l.FS.Create(name, category)
	return l.wrap(name, f), err
}

func (l *lazyLogs) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := l.FS.ReuseForWrite(from, to, category)
	return l.wrap(to, f), err
}

func (l *lazyLogs) wrap(name string, f vfs.File) vfs.File {
	if _, _, isLog := wal.ParseLogFilename(l.PathBase(name)); !isLog || f == nil {
		return f
	}
	log := &lazyLog{File: f, sem: make(chan struct{}, 1)}
	l.current.Store(log) // Pebble has closed the previous one
	return log
}

// sync makes all commits durable. failstop.FS records a failure.
func (l *lazyLogs) sync() {
	log := l.current.Load()
	log.sem <- struct{}{}
	defer func() { <-log.sem }()
	if l.dirty.Swap(false) && !log.closed {
		_ = log.File.SyncData()
	}
}

func (*lazyLog) Sync() error                { return nil }
func (*lazyLog) SyncData() error            { return nil }
func (*lazyLog) SyncTo(int64) (bool, error) { return false, nil }

func (f *lazyLog) Close() error {
	f.sem <- struct{}{}
	defer func() { <-f.sem }()
	f.closed = true
	return errors.Join(f.File.SyncData(), f.File.Close())
}

type pebbleLogger struct {
	log *slog.Logger
	fs  *failstop.FS
}

func (pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	if l.fs.Failure() == nil { // otherwise it is a consequence of a failure that the store logs
		l.log.Error("error in the database of copies", "error", fmt.Sprintf(format, args...))
	}
}

// Fatalf must not return. Write errors never reach Pebble, so only a broken invariant leads here.
func (pebbleLogger) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...)) //nolint:forbidigo // Pebble cannot continue
}
