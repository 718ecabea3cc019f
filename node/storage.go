package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

// StoreOptions is the argument of Deps.OpenStore.
type StoreOptions struct {
	// Path is Config.DBPath. A store may ignore it.
	Path string
	// Ledger is true in drain mode. The store must then keep the ledger that store.Ledger describes.
	Ledger bool
	// FailedTTL is the least time for which a job is kept after its webhook has failed or was rejected. See store.Transitions.
	FailedTTL time.Duration
	// Logger and Registerer are the node's own, and never nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// openStore opens the store of Deps.OpenStore, or else the built-in store at DB_PATH.
func (n *Node) openStore(ctx context.Context) (store.Store, error) {
	if n.deps.OpenStore != nil {
		s, err := n.deps.OpenStore(ctx, StoreOptions{
			Path: n.cfg.DBPath, Ledger: n.cfg.Drain.Enabled, FailedTTL: n.cfg.FailedTTL(), Logger: n.deps.Logger, Registerer: n.deps.Registry,
		})
		if err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
		return s, nil
	}
	if n.usesSQLite() {
		return n.openSQLite(ctx)
	}
	c := n.cfg.Pebble
	s, err := pebblestore.Open(ctx, pebblestore.Options{
		Dir: n.cfg.DBPath, Ledger: n.cfg.Drain.Enabled, FS: n.deps.FS, FlushInterval: c.FlushInterval(), SyncInterval: c.WALSyncInterval(),
		CacheBytes: n.cacheBytes(), MaxBytes: n.dbLimit(), MaxOpenFiles: n.storeFiles(), FailedTTL: n.cfg.FailedTTL(),
		Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	if err != nil {
		return nil, fmt.Errorf("DB_PATH: %w", err)
	}
	return s, nil
}

// usesSQLite reports whether the store is a SQLite file. An existing file at DB_PATH selects SQLite whatever the setting says,
// because a Pebble store is a directory.
func (n *Node) usesSQLite() bool {
	if n.deps.OpenStore != nil {
		return false
	}
	info, err := n.deps.FS.Stat(n.cfg.DBPath)
	return n.cfg.StoreBackend == "sqlite" || err == nil && info.Mode().IsRegular()
}

var errSQLiteNeedsDisk = errors.New("the SQLite store uses the operating system's files and cannot be combined with Deps.FS")

func (n *Node) openSQLite(ctx context.Context) (store.Store, error) {
	if n.deps.FS != vfs.Default {
		return nil, fmt.Errorf("DB_PATH is %s: %w", n.cfg.DBPath, errSQLiteNeedsDisk)
	}
	s, err := sqlitestore.Open(ctx, sqlitestore.Options{
		Path: n.cfg.DBPath, Ledger: n.cfg.Drain.Enabled, FlushInterval: n.cfg.Pebble.FlushInterval(), CacheBytes: n.cacheBytes(),
		FailedTTL: n.cfg.FailedTTL(), Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	if err != nil {
		return nil, fmt.Errorf("DB_PATH: %w", err)
	}
	n.deps.Logger.Info("using the SQLite store", "path", n.cfg.DBPath)
	return s, nil
}

// dataPath returns the path of other data on the store's volume: inside a store's directory, or beside a SQLite file.
func (n *Node) dataPath(name string) string {
	if n.usesSQLite() {
		return n.cfg.DBPath + "-" + name
	}
	return n.deps.FS.PathJoin(n.cfg.DBPath, name)
}

// tempDir returns the directory for tempfile.Create. It is on the store's volume, unless the store does not use real files.
func (n *Node) tempDir() string {
	if n.deps.OpenStore != nil || n.deps.FS != vfs.Default {
		return ""
	}
	return filepath.Dir(n.dataPath("temp"))
}

func (n *Node) closeStore(s store.Store) error {
	switch err := s.Close(); {
	case err == nil:
		return nil
	case n.deps.OpenStore != nil:
		return fmt.Errorf("close store: %w", err)
	default:
		return fmt.Errorf("DB_PATH is %s: %w", n.cfg.DBPath, err)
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
	if s, ok := s.(interface {
		Identity(context.Context) (uint64, error)
	}); ok {
		return s.Identity(ctx)
	}
	return rand.Uint64(), nil
}
