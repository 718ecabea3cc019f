package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// StoreOptions is the argument of Deps.OpenStore.
type StoreOptions struct {
	// Path is Config.DBPath. A store may ignore it.
	Path string
	// Ledger is true in drain mode. The store must then keep the ledger that store.Ledger describes.
	Ledger bool
	// FailedTTL is the least time for which a job is kept after its webhook has failed or was rejected. See store.Transitions.
	FailedTTL time.Duration
	// History says how long a store.Indexer keeps such a job beyond that.
	History job.History
	// Logger and Registerer are the node's own, and never nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// openStore opens the store of Deps.OpenStore, or else the built-in store at DB_PATH.
func (e *env) openStore(ctx context.Context) (store.Store, error) {
	if e.deps.OpenStore != nil {
		s, err := e.deps.OpenStore(ctx, StoreOptions{
			Path: e.cfg.DBPath, Ledger: e.cfg.Drain.Enabled, FailedTTL: e.cfg.FailedTTL(), History: e.cfg.history(),
			Logger: e.deps.Logger, Registerer: e.deps.Registry,
		})
		if err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
		return s, nil
	}
	if e.usesSQLite() {
		return e.openSQLite(ctx)
	}
	c := e.cfg.Pebble
	s, err := pebblestore.Open(ctx, pebblestore.Options{
		Dir: e.cfg.DBPath, Ledger: e.cfg.Drain.Enabled, FS: e.deps.FS, FlushInterval: c.FlushInterval(), SyncInterval: c.WALSyncInterval(),
		CacheBytes: e.cacheBytes(), MaxBytes: e.dbLimit(), MaxOpenFiles: e.storeFiles(), FailedTTL: e.cfg.FailedTTL(),
		History: e.cfg.history(), Logger: e.deps.Logger, Registerer: e.deps.Registry,
	})
	if err != nil {
		return nil, fmt.Errorf("DB_PATH: %w", err)
	}
	return s, nil
}

var errSQLiteNeedsDisk = errors.New("the SQLite store uses the operating system's files and cannot be combined with Deps.FS")

func (e *env) openSQLite(ctx context.Context) (store.Store, error) {
	if e.deps.FS != vfs.Default {
		return nil, fmt.Errorf("DB_PATH is %s: %w", e.cfg.DBPath, errSQLiteNeedsDisk)
	}
	s, err := sqlitestore.Open(ctx, sqlitestore.Options{
		Path: e.cfg.DBPath, Ledger: e.cfg.Drain.Enabled, FlushInterval: e.cfg.Pebble.FlushInterval(), CacheBytes: e.cacheBytes(),
		FailedTTL: e.cfg.FailedTTL(), History: e.cfg.history(), Logger: e.deps.Logger, Registerer: e.deps.Registry,
	})
	if err != nil {
		return nil, fmt.Errorf("DB_PATH: %w", err)
	}
	e.deps.Logger.Info("using the SQLite store", "path", e.cfg.DBPath)
	return s, nil
}

func (e *env) closeStore(s store.Store) error {
	switch err := s.Close(); {
	case err == nil:
		return nil
	case e.deps.OpenStore != nil:
		return fmt.Errorf("close store: %w", err)
	default:
		return fmt.Errorf("DB_PATH is %s: %w", e.cfg.DBPath, err)
	}
}

// storeFailed returns a channel that is closed when s fails. The channel is nil if s does not report failures.
func storeFailed(s store.Store) <-chan struct{} {
	if s, ok := s.(interface{ Failed() <-chan struct{} }); ok {
		return s.Failed()
	}
	return nil
}

// storeFull reports whether s is known to have no space for new jobs.
func storeFull(s store.Store) bool {
	reporter, ok := s.(interface{ Full() bool })
	return ok && reporter.Full()
}

// storeIdentity returns a number that distinguishes s from other stores. If s keeps none, the number lasts for this run only.
func storeIdentity(ctx context.Context, s store.Store) (uint64, error) {
	if s, ok := s.(identified); ok {
		return s.Identity(ctx)
	}
	return rand.Uint64(), nil
}

// identified is a store whose identity survives restarts.
type identified interface {
	Identity(ctx context.Context) (uint64, error)
}

var errNoPins = errors.New("regions are configured, but the store from Deps.OpenStore does not implement redirect.Pins")

// pinsOf returns the part of s that records which region has the job of an idempotency key.
func pinsOf(s store.Store) (redirect.Pins, error) {
	switch s := s.(type) {
	case *pebblestore.Store:
		return pebblestore.NewPins(s), nil
	case redirect.Pins:
		return s, nil
	default:
		return nil, errNoPins
	}
}
