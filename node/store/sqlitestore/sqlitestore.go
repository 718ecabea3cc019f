// Package sqlitestore implements store.Store on a SQLite file.
//
// The store has one connection, which holds an exclusive lock on the file. Each write is one transaction in SQLite's write-ahead
// log (WAL), so an acknowledged write survives a process crash. Power loss can lose only the writes within the SyncLag that Usage
// reports. If FlushInterval is 0, a new job is synced to disk before it is acknowledged.
//
// Open migrates a file with the legacy jobs table, and rejects any other database.
//
// The driver is modernc.org/sqlite, which needs no cgo. Up to 32 writes that wait for the connection share one transaction. A
// ballast file of up to 16 MiB lets the node start on a full disk, where accepted jobs wait. An embedded node cannot combine this
// store with Deps.FS. SQLite loads a value whole, so a large payload passes through a memory budget into a temporary file.
//
// SQLite's secure_delete misses the copies that rebalancing leaves in a page, so a purge zeroes unused bytes. It skips the end of a
// live row's last overflow page, which can hold data that was deleted on a full disk or by an earlier release.
//
// # Schema
//
// schema.sql describes each table. The header's application_id is 0x41514652 ("AQFR"), and its user_version is the schema version,
// 1. To change the schema:
//
//   - A new field of a request or a state needs no new version, because those are CBOR records.
//   - Neither does a table or a column that earlier releases can ignore. The tables pairs, ordered and kept_keys are created with
//     their first rows, and Open adds the table grouped and the column states.digest.
//   - Any other change to the existing tables needs a new schemaVersion, and an upgrade step in Open.
//
// # Legacy files
//
// A legacy file has a table jobs with the columns id, user_id, idempotent_key_hash, url, method, body, headers, webhook_url,
// status, created_at and expires_at. The columns execute_before, max_retries, attempts, webhook_max_retries, result and
// webhook_delivery are used if present. Other columns are ignored, and other tables stay. A row is a webhook if webhook_delivery is
// 1, or, without that column, if its webhook_url is empty. Open converts the table in one transaction, so an interrupted migration
// starts again.
//
//   - A queued or in_flight job is queued under the same ID, in order of creation. Past attempts are deducted from max_retries. Its
//     deadline is execute_before, or else expires_at.
//   - A completed or failed job is kept with its result until expires_at, and dropped if that has passed.
//   - An unfinished job without an HTTP url fails, which its webhook reports. It shows the URL http://unknown.invalid/.
//   - A pending webhook becomes the delivery of the job that it reports. If that job has expired, it returns with that URL. A
//     webhook whose body is not a job's result becomes a job that posts the body unchanged.
//   - A row with an invalid id, status or headers fails Open. The error names the row, and the file is unchanged.
//
// The legacy table has only the SHA-256 hash of each idempotency key, so the store looks up each submitted key by that hash too.
// Legacy IDs are random, so lists show migrated jobs out of order. Those jobs have no history of attempts. A handoff sends a
// migrated job with a shared key to its user's owner, which may not be the key's owner.
package sqlitestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/internal/stopwatch"
	"github.com/aquifer-fleet/aquifer/node/store/internal/storemetrics"
)

var _ store.Store = (*Store)(nil)

// Options configures Open. Path is required. Every other field has a usable zero value.
type Options struct {
	Path string // the database file; created with its directory if it does not exist
	// FlushInterval is how long an acknowledged write may stay unsynced (flush mode). Zero selects sync mode, in which writes that
	// are acknowledged to a client are synced first.
	FlushInterval time.Duration
	// CacheBytes is the size of SQLite's page cache. Zero means 64 MiB.
	CacheBytes int64
	// FailedTTL is the least time for which a job is kept after its webhook has failed or was rejected.
	FailedTTL time.Duration
	// History says how long such a job stays beyond that.
	History job.History
	// Ledger enables the ledger, which gets an entry for each job that ends. See store.Ledger.
	Ledger     bool
	Logger     *slog.Logger          // nil discards logs
	Registerer prometheus.Registerer // nil disables metrics
}

const (
	defaultCacheBytes = 64 << 20
	// fullFor is how long the store rejects new jobs after a write has found the disk full.
	fullFor = 5 * time.Second
)

// Store is an open database. It is safe for concurrent use.
type Store struct {
	options Options
	// lock is a one-slot semaphore that guards db. Close acquires it and never releases it.
	lock    chan struct{}
	joins   chan *pendingWrite // unbuffered; see commitInGroup
	db      *database
	wal     *walSyncer
	ballast ballast
	purges  *purge.Schedule
	copying sync.Mutex // held by Checkpoint, which must end before the connection closes

	unregisterMetrics func()

	bytes     atomic.Int64    // size of the pages in use
	commits   atomic.Int64    // transactions that changed a row
	writing   stopwatch.Watch // runs during a transaction
	fullUntil atomic.Int64    // Unix ms
	ledgered  atomic.Uint64   // ledger entries appended since Open

	// failed is canceled with the cause when the store fails.
	failed context.Context
	fail   context.CancelCauseFunc

	closing    chan struct{} // closed when Close starts
	background sync.WaitGroup
	close      func() error
}

// Open opens the store at o.Path, or creates an empty one. It returns store.ErrVersion for a file that a newer version wrote. The
// store does not use ctx after Open returns.
func Open(ctx context.Context, o Options) (*Store, error) {
	o.CacheBytes = cmp.Or(o.CacheBytes, defaultCacheBytes)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	s := &Store{options: o, lock: make(chan struct{}, 1), closing: make(chan struct{}), purges: purge.NewSchedule()}
	s.joins = make(chan *pendingWrite)
	s.failed, s.fail = context.WithCancelCause(context.Background())
	s.close = sync.OnceValue(s.shutdown)
	if err := s.open(ctx); err != nil {
		return nil, fmt.Errorf("open SQLite store %s: %w", o.Path, explainOpenError(err))
	}
	s.ballast.database = o.Path
	s.ballast.release()
	s.ballast.allocate()
	s.background.Go(s.syncLoop)
	s.background.Go(s.purgeLoop)
	return s, nil
}

func (s *Store) open(ctx context.Context) (err error) {
	if s.db, err = openDatabase(ctx, s.options); err != nil {
		return err
	}
	if s.wal, err = newWALSyncer(s.options.Path); err != nil {
		return errors.Join(err, s.db.close())
	}
	bytes, err := s.db.usedBytes()
	s.bytes.Store(bytes)
	if err == nil {
		s.unregisterMetrics, err = storemetrics.Register(s.options.Registerer, storemetrics.Source{
			Usage: s.Usage, Full: s.Full, Batches: &s.commits, Changes: &s.commits, Corrupt: &s.db.corruptCount, LastSync: &s.wal.lastSync,
		})
	}
	if err != nil {
		return errors.Join(err, s.wal.file.Close(), s.db.close())
	}
	return nil
}

// Close syncs and closes the store. It implements store.Upkeep.
func (s *Store) Close() error { return s.close() }

func (s *Store) shutdown() error {
	close(s.closing)
	s.background.Wait()
	s.copying.Lock()
	defer s.copying.Unlock()
	s.lock <- struct{}{}
	s.wal.lock <- struct{}{}
	s.unregisterMetrics()
	s.ballast.release()
	return errors.Join(s.syncLocked(), s.wal.file.Close(), s.db.close())
}

// Failed returns a channel that is closed when the store fails (see store.ErrFailed). Close then returns the cause.
func (s *Store) Failed() <-chan struct{} { return s.failed.Done() }

// failWith rejects all later writes, and returns the error that they get.
func (s *Store) failWith(err error) error {
	s.fail(fmt.Errorf("%w: %w", store.ErrFailed, err))
	return context.Cause(s.failed)
}

// Full reports whether a write has recently found the disk full, so that Insert returns store.ErrFull.
func (s *Store) Full() bool { return time.Now().UnixMilli() < s.fullUntil.Load() }

// Usage returns the store's size and sync lag. It implements store.Upkeep. The size excludes free pages, which new jobs reuse.
func (s *Store) Usage() store.Usage {
	u := store.Usage{Bytes: s.bytes.Load()}
	u.Memory = min(u.Bytes, s.options.CacheBytes)
	u.SyncLag, u.DiskLag = s.wal.lag(s.syncInterval())
	return u
}

// WriteLag returns how long the oldest unfinished write and sync have waited for the disk.
func (s *Store) WriteLag() (write, sync time.Duration) {
	return s.writing.Elapsed(), s.Usage().DiskLag
}
