// Package pebblestore implements store.Store on a Pebble database.
//
// An acknowledged write has reached the operating system, so it survives a process crash. Power loss can lose only the writes
// within the SyncLag that Usage reports. If FlushInterval is 0, a new job is synced to disk before it is acknowledged.
// Otherwise a job that ends with its client, and that a restart would therefore cancel, may stay in memory for a second.
//
// A full disk never ends the process. The store rejects new jobs with store.ErrFull and releases reserved space (the ballast), so
// that accepted jobs can continue. Any other failed write to the write-ahead log stops all writes until the store is reopened.
// Reopening recovers every acknowledged write.
//
// The package does not migrate data. It rejects data from a newer version with store.ErrVersion.
//
// # Format
//
// The format version is 2. keys.go lists the kinds of keys, apart from those in handoff_offers.go and region_pins.go. A record is a
// version byte, CBOR with integer keys, and an eight-byte sequence number (codec.go). A new field of a job, its state or its
// webhook needs no new version, but it needs a line in encode_records.go, which writes those records without reflection.
//
// The absence of a key also records state. A job without kindState was accepted by this node and has not completed an attempt. An
// ended job with neither kindWebhook nor kindExpiry has a pending webhook that was never attempted. A job that skips the queue has
// its first attempt instead of a queue entry and a deadline.
//
//   - Deadlines are separate from retries, because recovery reads all retries, and a million queued jobs have a million deadlines.
//   - Queue, time-index and attempt keys use SingleDelete, so each must be written only once before its deletion.
//   - A body over 256 KiB is stored in parts, because a compaction holds several copies of each value. Earlier releases stored any
//     size under kindPayload.
//   - The digest of an unsuccessful job is stored twice, so that a search for failures passes no other job.
//   - The tombstone of a handoff is kept for two to three days.
//   - The names of pairs start with u for usage, o for the owners of objects, state/ for replicated records, and rk/ or rm/ for the
//     keys of other regions. Two more are members and had-tokens.
//
// # Concurrency
//
// One committer merges the queued changes into a batch, so queue entries become visible in order, on which package queue relies. A
// writer locks the job ID or the idempotency key until its change completes, so what it has read stays valid, and a repeated
// submission gets the existing job only once that is durable. Reads take no locks. They fetch the state, then the delivery, and
// then the job, so each is at least as new as the one before it.
//
// # Failures
//
// The ballast has up to 72 MB, and writes block if it runs out. Pebble compacts only when data arrives, so a full store forces a
// compaction. On a volume under 1 GiB, the base level takes a sixteenth, because a compaction of L0 may rewrite all of it. In sync
// mode a failed sync freezes the store, also if the file system reports a full disk only then, as Btrfs does under a quota.
//
// Reading a corrupt job fails, and lists skip it. If it was already released, it blocks its order key until a restart. With
// replication, a restart on an empty disk restores it.
package pebblestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/disk/compaction"
	"github.com/aquifer-fleet/aquifer/internal/disk/private"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

var _ store.Store = (*Store)(nil)

// Options configures Open. Dir is required. Every other field has a usable zero value.
type Options struct {
	Dir string // created if it does not exist
	// FS is the file system. Nil means the operating system's.
	FS vfs.FS
	// FlushInterval is how long an acknowledged write may stay unsynced (flush mode). A longer interval needs fewer syncs, but
	// power loss can lose more. Zero selects sync mode, in which writes that are acknowledged to a client are synced first.
	FlushInterval time.Duration
	// SyncInterval is the longest time that a group commit delays a sync under load, so that more callers can share it. It is
	// capped at 2 ms. A longer interval needs fewer syncs and adds latency under load. Zero disables the delay.
	SyncInterval time.Duration
	// CacheBytes is the size of Pebble's block cache. Zero means 64 MiB.
	CacheBytes int64
	// MaxBytes, if positive, is the size at which the caller stops adding jobs. The store only sizes its memtables by it.
	MaxBytes int64
	// MaxOpenFiles is a soft limit on the files that the store keeps open. Zero means 1,000.
	MaxOpenFiles int
	// FailedTTL is the least time for which a job is kept after its webhook has failed or was rejected.
	FailedTTL time.Duration
	// History says how long such a job stays beyond that.
	History job.History
	// Ledger enables the ledger, which gets an entry for each job that ends. See store.Ledger.
	Ledger     bool
	Logger     *slog.Logger          // nil discards logs
	Registerer prometheus.Registerer // nil disables metrics
}

const defaultCache = 64 << 20

// logInterval is the minimum time between two log lines about the same recurring condition.
const logInterval = 10 * time.Second

// Store is an open database. All writes go through one committer, which orders them. Reads go directly to Pebble. A writer locks
// the job's ID, so that what it has read is still valid when its change is applied.
type Store struct {
	db                *pebble.DB
	codec             codec
	volume            *volume
	logs              *purge.LogFS // the layer between Pebble and volume
	wal               *walSyncer
	committer         *committer
	largeWrite        chan struct{} // a one-slot semaphore; see beginLargeWrite
	filter            *keyFilter
	keyLocks          *keyedMutex[job.KeyHash]
	jobLocks          *keyedMutex[job.ID]
	attempts          *attempts
	offers            *offers
	queuedJobs        *entryCache // recent queue entries of jobs
	queuedWebhooks    *entryCache // recent queue entries of webhook deliveries
	unregisterMetrics func()
	// corrupt tracks the corrupt records. Scans skip them, and direct reads return store.ErrCorrupt.
	corrupt *corruptRecords
	changes sync.Pool // of *change

	// closing is closed when Close starts, which aborts all waits. ended is closed after Pebble is closed.
	closing, ended chan struct{}
	// reads counts the goroutines other than the committer that are using db. Pebble panics if it is read after it is closed.
	reads       *readGate
	ledger      ledger
	reclaimer   *reclaimer
	multiLockMu sync.Mutex   // held while a change locks many jobs, so that two such changes cannot deadlock
	cursor      expiryCursor // guarded by multiLockMu
	closeOnce   sync.Once
	closeErr    error

	readers    sync.WaitGroup // goroutines that use db
	background sync.WaitGroup // goroutines of the file system layer below Pebble

	usage usage

	failedTTL time.Duration
	history   job.History
	indexed   chan struct{} // closed once every ended job has a digest
	// extended is set before the first extension of a job's expiry. Until then, readState need not check for one.
	extended atomic.Bool
}

// Open opens the store in o.Dir, or creates an empty one. If the disk has no free space at all, Open waits for space until ctx
// ends and then returns store.ErrFull. The store does not use ctx after Open returns.
func Open(ctx context.Context, o Options) (*Store, error) {
	o = o.withDefaults()
	records, err := newCodec()
	if err != nil {
		return nil, err
	}
	closing := make(chan struct{})
	s := &Store{
		codec: records, closing: closing, ended: make(chan struct{}), filter: newKeyFilter(),
		keyLocks: newKeyedMutex[job.KeyHash](closing), jobLocks: newKeyedMutex[job.ID](closing),
		attempts: newAttempts(), offers: newOffers(), queuedJobs: new(entryCache), queuedWebhooks: new(entryCache),
		reads: newReadGate(), corrupt: newCorruptRecords(o.Logger), ledger: ledger{enabled: o.Ledger},
		reclaimer: newReclaimer(), failedTTL: o.FailedTTL, history: o.History, indexed: make(chan struct{}),
	}
	err = s.openVolume(ctx, o)
	if err == nil {
		err = s.openDatabase(ctx, o)
	}
	if err != nil {
		close(s.closing)
		close(s.ended)
		s.background.Wait()
		err = explainOpenError(o.FS, o.Dir, errors.Join(err, s.unlock()))
		return nil, fmt.Errorf("open store in %s: %w", o.Dir, err)
	}
	return s, nil
}

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	o.CacheBytes = cmp.Or(o.CacheBytes, defaultCache)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.FS = private.FS(o.FS)
	o.SyncInterval = min(o.SyncInterval, 2*time.Millisecond)
	return o
}

// openVolume sets up the file system layer and deletes the ballast, because opening Pebble may need the space. It does not create
// a missing directory. Pebble creates and syncs it.
func (s *Store) openVolume(ctx context.Context, o Options) error {
	s.volume = &volume{
		FS: o.FS, logger: o.Logger, l0: newL0Monitor(o.Logger), compactions: new(compaction.Scheduler), stalls: &writeStalls{logger: o.Logger},
		opening: ctx, closing: s.closing, ended: s.ended, failed: make(chan struct{}), fatal: make(chan struct{}), dir: o.Dir,
	}
	if err := s.lock(o); err != nil {
		return err
	}
	private.RestrictDatabase(o.FS, o.Logger, o.Dir)
	s.wal = newWALSyncer(o)
	s.volume.wal = s.wal
	s.volume.ballast = newBallast(o.FS, o.Dir, memtableBytes(o), o.Logger)
	if err := s.volume.ballast.removeAll(); err != nil {
		return err
	}
	s.background.Go(func() { s.wal.run(s.ended) })
	return nil
}

// lock locks the directory if it exists. No file in it may be touched before that. Pebble locks a new directory after creating it.
func (s *Store) lock(o Options) error {
	info, err := o.FS.Stat(o.Dir)
	if err != nil || !info.IsDir() {
		return nil //nolint:nilerr // Pebble reports the error
	}
	s.volume.lock, err = pebble.LockDirectory(o.Dir, o.FS)
	return err
}

// unlock releases the directory lock. Pebble must be closed first.
func (s *Store) unlock() error {
	if s.volume.lock == nil {
		return nil
	}
	return s.volume.lock.Close()
}

// openDatabase opens Pebble, loads the in-memory state and starts the background goroutines.
func (s *Store) openDatabase(ctx context.Context, o Options) error {
	var err error
	s.logs = &purge.LogFS{FS: s.volume}
	if s.db, err = openPebble(o, s.volume, s.logs); err != nil {
		return err
	}
	s.volume.running.Store(true)
	s.largeWrite = make(chan struct{}, 1)
	inTime := context.AfterFunc(ctx, s.volume.abortOpen)
	s.committer = &committer{
		db: s.db, wal: s.wal, volume: s.volume, filter: s.filter, purges: purge.NewSchedule(),
		maxBatchBytes: int(memtableBytes(o) / 16),
	}
	err = errors.Join(s.checkVersion(), s.loadSequence())
	if err == nil {
		err = errors.Join(s.loadAttempts(), s.loadOffers(), s.loadTombstoneFlag(), s.loadIndexed())
	}
	if !inTime() {
		err = errors.Join(s.volume.failure(), context.Cause(ctx), err)
	}
	if err == nil {
		s.unregisterMetrics, err = s.registerMetrics(o.Registerer)
	}
	if err != nil {
		return errors.Join(err, s.db.Close())
	}
	s.start()
	return nil
}

func (s *Store) start() {
	s.committer.flushMemtable = s.flushFailedWALs
	s.committer.start()
	s.wal.setOnSyncFailure(s.committer.requestFlush)
	if !s.volume.ballast.allocate() {
		s.volume.logger.Warn(msgDiskFull)
		chans.Notify(s.volume.ballast.wake)
	}
	s.background.Go(func() { s.volume.ballast.watch(s.closing) })
	s.readers.Go(func() { s.volume.l0.watch(s.closing, s.countSublevels) })
	s.readers.Go(s.rebuildFilterLoop)
	chans.Notify(s.reclaimer.wake) // the previous process may have left garbage
	s.readers.Go(s.reclaim)
	s.readers.Go(s.purgeLoop)
	if !chans.Poll(s.indexed) {
		s.readers.Go(s.addDigests)
	}
	s.readers.Go(s.writeDeferredLoop)
}

// flushFailedWALs flushes the memtable. After the flush, the WAL files that could not be synced are no longer needed.
func (s *Store) flushFailedWALs() {
	failed := s.wal.failedFiles()
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		s.volume.fail(err)
		return
	}
	s.readers.Go(func() {
		select {
		case <-flushed:
			s.wal.forget(failed)
		case <-s.closing:
		}
	})
}

// Close syncs and closes the store. It implements store.Upkeep. It first applies the changes that were already submitted. On a
// full disk it rejects them with store.ErrClosed instead.
func (s *Store) Close() error {
	s.closeOnce.Do(func() {
		close(s.closing)
		closed := make(chan error, 1)
		go func() { closed <- s.closeDatabase() }()
		select {
		case s.closeErr = <-closed:
		case <-s.volume.fatal: // the goroutine in Fatalf may hold Pebble's locks, so Pebble cannot be closed
		}
		close(s.ended)
		s.background.Wait()
		s.unregisterMetrics()
		if err := s.volume.failure(); err != nil && !errors.Is(err, store.ErrClosed) {
			s.closeErr = errors.Join(err, s.closeErr)
		}
	})
	return s.closeErr
}

func (s *Store) closeDatabase() error {
	s.committer.stop()
	s.readers.Wait()
	s.reads.close()
	return errors.Join(s.db.Close(), s.unlock())
}

// beginRead keeps the database open for the caller until it calls the returned function.
func (s *Store) beginRead(ctx context.Context) (func(), error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if !s.reads.enter() {
		return nil, store.ErrClosed
	}
	return s.reads.leaveFunc, nil
}

// Failed returns a channel that is closed when the store fails (see store.ErrFailed). Close then returns the cause.
func (s *Store) Failed() <-chan struct{} { return s.volume.failed }

// Full reports whether the disk is too full for new jobs, so that Insert returns store.ErrFull. Accepted jobs continue for as long
// as possible.
func (s *Store) Full() bool { return s.volume.full() }

func (s *Store) isClosing() bool {
	return chans.Poll(s.closing)
}
