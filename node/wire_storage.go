package node

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/diskstall"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/resultbody"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/resultroom"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/holder"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// storageParts holds the stores, and the limits on disk space and memory.
type storageParts struct {
	// store is what the parts read and write. local is the same without replication, and has all optional interfaces.
	store, local store.Store
	pairs        store.KeyValues         // local, or nil if it keeps only jobs
	keptKeys     store.KeyKeeper         // nil if the store keeps none; its changes reach the copies
	replicator   *replication.Replicator // nil without replication
	valkey       *replication.Valkey     // the same, if the copies are in Valkey
	superseded   context.Context         // ends when another process has started with this node's ID
	holders      *holder.Service         // nil unless the copies are on a peer
	recovery     recovery.Policy
	history      job.History         // zero unless the store can make room
	shared       *idempotency.Shared // nil without a shared idempotency store
	gate         *admit.Gate
	resultRoom   *resultroom.Guard  // nil unless the store keeps whole results
	shares       *resultroom.Shares // nil unless the store also has digests
	bodies       *tempfile.Dir      // large responses, events and webhooks on their way
	results      *resultbody.Source // opens large results
	writesLag    atomic.Bool        // a write has lasted for about the limit on the sync lag
}

// full reports whether the node rejects all new work for lack of memory or disk space, or because its disk has stalled.
// The same holds once it rejects its largest holder, whose jobs other nodes should then take.
func (p *storageParts) full() bool {
	return storeFull(p.local) || p.gate.CheckDisk() != nil || p.gate.CheckMemory() != nil || p.shares.Rejects()
}

// admitJob checks the node's resources for a new job.
func (p *storageParts) admitJob(userID string, bytes int64, endsWithClient bool) error {
	exempt := admit.Exemptions{BusyDisk: endsWithClient}
	if p.shares == nil {
		return p.gate.AdmitJob(bytes, exempt)
	}
	return p.shares.Admit(userID, bytes, exempt)
}

// ready is the disk's part of GET /ready. A temporary admission limit does not make the node unready, because each rejection already
// carries a Retry-After.
func (p *storageParts) ready() error {
	if p.gate.Stalled() {
		return fault.New(fault.Unavailable, "the disk has stalled")
	}
	if storeFull(p.local) || p.gate.DiskIsFull() || p.resultRoom.Stopped() {
		return fault.New(fault.Unavailable, "the disk is full")
	}
	return nil
}

type storageWiring struct {
	*env
	*storageParts
	// Built later.
	backlog   func() int
	saveUsage func(context.Context)
	delivery  delivery.Source
}

func (w *storageWiring) build(ctx context.Context) (err error) {
	if w.local, err = w.openStore(ctx); err != nil {
		return err
	}
	w.store, w.superseded = w.local, context.Background()
	w.pairs, _ = w.local.(store.KeyValues)
	if err := w.addTokenRecord(ctx); err != nil {
		return err
	}
	w.addBackup()
	w.keptKeys, _ = w.local.(store.KeyKeeper)
	history := w.newHistory()
	w.addGate(history)
	w.recovery = recovery.Policy{FailedTTL: w.cfg.FailedTTL(), History: w.history, Delivery: w.delivery}
	w.addBodyFiles()
	w.results = &resultbody.Source{
		Store: w.local, Files: w.bodies, Memory: dispatch.NewRoom(w.memoryLimit()/payloadMemoryDivisor, nil),
	}
	if err := w.addReplication(); err != nil {
		return err
	}
	if history != nil {
		history.Keys = w.keptKeys
	}
	w.addDiskWatch()
	w.addRetention()
	return nil
}

// addTokenRecord keeps a store that has had tokens from being opened by a start that lacks them.
func (w *storageWiring) addTokenRecord(ctx context.Context) error {
	networks := w.cfg.Auth.TrustedNetworks
	switch {
	case w.pairs == nil:
	case w.cfg.Auth.enabled():
		w.register(feature{Name: "token record", Run: func(ctx context.Context) error {
			auth.RecordTokens(ctx, w.pairs, networks)
			return nil
		}})
	default:
		return auth.CheckWithoutTokens(ctx, w.pairs, networks)
	}
	return nil
}

// addGate adds the limits on memory and disk space, and the guard that keeps results within them.
func (w *storageWiring) addGate(history *retention.History) {
	sampler := admit.NewSampler(admit.Sources{
		History: func() int64 { return history.Bytes() + w.spareBytes() },
		Memory:  func() int64 { return admit.NeededMemory() + w.usage().Memory },
		Usage:   func() (int64, time.Duration) { u := w.usage(); return u.Bytes, u.DiskLag },
		Space:   w.storeSpace,
	})
	w.gate = admit.New(admit.Config{
		Limits:     admit.Limits{Memory: w.memoryLimit(), DB: w.dbLimit(), SyncLag: w.cfg.MaxSyncLag()},
		RetryAfter: w.cfg.RetryAfter(), MaxBodyBytes: w.cfg.MaxBodyBytes, Registerer: w.deps.Registry,
		Sampler: sampler, MakeRoom: func() bool { return w.resultRoom.MakeRoom() },
	})
	w.register(feature{Name: "resource limits", ReadyForJobs: w.ready, Run: w.gate.Run})
	if keeper, ok := w.local.(store.ResultKeeper); ok {
		w.resultRoom = resultroom.New(resultroom.Config{
			Store: keeper, History: history, Gate: w.gate, Sampler: sampler, Space: w.storeSpace, Logger: w.deps.Logger,
		})
		w.register(feature{Name: "room for results", Run: w.resultRoom.Run})
	}
	if indexed, ok := w.local.(resultroom.HoldingsStore); ok {
		w.shares = resultroom.NewShares(resultroom.SharesConfig{
			Store: indexed, Gate: w.gate, MakeRoom: w.resultRoom.MakeRoom, Logger: w.deps.Logger,
		})
		w.register(feature{Name: "shares of the store", Run: w.shares.Run})
	}
}

// newHistory lets finished jobs stay beyond their minimum retention, unless the store cannot make room. It may return nil.
func (w *storageWiring) newHistory() (history *retention.History) {
	if s, ok := w.local.(interface {
		store.Indexer
		store.ResultKeeper
	}); ok {
		w.history = w.cfg.history()
		history = &retention.History{
			Store: s, MinAge: defaultCompletedTTL, MaxCompleted: retention.MaxCompleted, Self: w.cfg.nodeTag(),
			Logger: w.deps.Logger,
		}
	}
	w.gauge("aquifer_history_jobs", "Finished jobs that are kept beyond their minimum retention.",
		func() float64 { return float64(history.Jobs()) })
	w.gauge("aquifer_history_bytes", "Estimated disk space of the finished jobs that are beyond their minimum retention.",
		func() float64 { return float64(history.Bytes()) })
	return history
}

// storeSpace is diskSpace plus the space that the store has freed without returning it to the volume.
func (w *storageWiring) storeSpace() (free, total int64, err error) {
	free, total, err = w.diskSpace()
	if s, ok := w.local.(interface{ ReusableBytes() int64 }); ok {
		free += s.ReusableBytes()
	}
	return free, total, err
}

// addBodyFiles adds the files of large bodies. They count toward the store's limit, which stops only new jobs. Like the
// spool, they leave three quarters of the free space to the store.
func (w *storageWiring) addBodyFiles() {
	const writers = 2 // a write only copies to the page cache
	var fullLog ratelog.Limiter
	w.bodies = &tempfile.Dir{Path: w.tempDir(), Writers: make(chan struct{}, writers), MayGrow: func(total int64) bool {
		free, _, err := w.diskSpace()
		if err != nil || 3*total < free {
			return true
		}
		if _, ok := fullLog.Allow(time.Minute); ok {
			w.deps.Logger.Warn("no disk space for large bodies; keeping them in memory", "bytes", total, "free_bytes", free)
		}
		return false
	}}
	w.gauge("aquifer_large_bodies_disk_bytes", "Size of the temporary files of responses, events and webhooks over 64 KiB.",
		func() float64 { return float64(w.bodies.Bytes()) })
	w.register(feature{Name: "large bodies", Usage: func() (disk, memory int64) { return w.bodies.Bytes(), 0 }})
}

// usage returns the readings of the store, plus the disk space and the memory that features use.
func (w *storageWiring) usage() store.Usage {
	u := w.store.Usage()
	for _, f := range w.features {
		if f.Usage != nil {
			disk, memory := f.Usage()
			u.Bytes, u.Memory = u.Bytes+disk, u.Memory+memory
		}
	}
	return u
}

// spareBytes returns the disk space that features give up when jobs need it.
func (w *storageWiring) spareBytes() (total int64) {
	for _, f := range w.features {
		if f.Spare != nil {
			total += f.Spare()
		}
	}
	return total
}

// addSharedIdempotency registers the shared idempotency store, if keys or results are kept in Valkey.
func (w *storageWiring) addSharedIdempotency(ctx context.Context) error {
	if !w.cfg.shares() {
		return nil
	}
	identity, err := storeIdentity(ctx, w.local)
	if err != nil {
		return fmt.Errorf("read store identity: %w", err)
	}
	c, prefixes := w.cfg.Remote, w.cfg.keyPrefixes()
	w.shared, err = idempotency.New(results.Config{
		Target: w.valkeyTarget(w.cfg.Valkey.URL), Node: w.cfg.nodeTag(), Instance: strconv.FormatUint(identity, 16),
		Timeout: c.Timeout(), TTL: c.TTL(), Claims: w.cfg.claimsKeys(), Clustered: w.cfg.Cluster.Enabled,
		Prefix: prefixes.idempotency, ResultPrefix: prefixes.results,
		Results: c.ResultEnabled, MaxBytes: c.ResultMaxBytes, AddRoundTrips: !w.cfg.hasClaimTimeout(),
		Logger: w.deps.Logger, Registerer: w.deps.Registry,
	}, w.store)
	if err != nil {
		return fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	w.register(feature{
		Name:  "shared idempotency store",
		Start: w.shared.Start,
		Run:   w.shared.Resync,
		Stop:  func(time.Time) error { w.shared.Stop(); return nil },
	})
	return nil
}

// addDiskWatch registers the detection of a stalled disk. See docs/operate/node.md.
func (w *storageWiring) addDiskWatch() {
	s, ok := w.local.(diskstall.Store)
	if !ok || w.cfg.MaxSyncLag() <= 0 {
		return
	}
	probe := w.dataPath("probe")
	watcher := diskstall.Watcher{
		Store: s, Limit: w.cfg.MaxSyncLag(), SyncsInBackground: w.cfg.Pebble.FlushInterval() > 0,
		Probe: func() { _ = w.deps.FS.Remove(probe) }, // the file does not exist, so this changes nothing on the disk
		Report: func(lags, stalled bool) {
			w.writesLag.Store(lags)
			stalled = stalled && !storeFull(w.local) // writes also wait for space
			switch changed := w.gate.SetStalled(stalled); {
			case changed && stalled:
				w.deps.Logger.Warn("the disk has stalled; new jobs are rejected", "path", w.cfg.DBPath)
			case changed:
				w.deps.Logger.Info("the disk responds again")
			}
		},
	}
	w.register(feature{Name: "disk watch", Run: watcher.Run})
}

// overLimit reports whether the store has reached AQUIFER_DB_MAX_BYTES, or its largest holder's part of that.
func (p *storageParts) overLimit() bool {
	v := p.gate.View()
	return v.DBMaxBytes > 0 && v.DBBytes >= v.DBMaxBytes || p.shares.Rejects()
}

// addRetention lets a lowered retention free a full store. A default deletes nothing early, because a node that has started
// without its usual settings must not lose results.
func (w *storageWiring) addRetention() {
	s := &retention.Sweeper{Logger: w.deps.Logger, Full: func() bool {
		return w.overLimit() || w.gate.DiskIsFull() || storeFull(w.local)
	}}
	if w.cfg.hasCompletedTTL() {
		s.CompletedTTL = w.cfg.CompletedTTL()
	}
	if w.cfg.hasFailedTTL() {
		s.FailedTTL = w.cfg.FailedTTL()
	}
	if w.replicator != nil {
		s.Changed = w.replicator.Changed
	}
	if s.Store, _ = w.local.(retention.Store); s.Store != nil && s.CompletedTTL+s.FailedTTL > 0 {
		w.register(feature{Name: "retention", Run: s.Run})
	}
}

// checkpointer is a store that can copy itself while it is in use.
type checkpointer interface {
	Checkpoint(ctx context.Context, path string) error
}

// addBackup registers GET /backup.
func (w *storageWiring) addBackup() {
	jobs, supported := w.local.(checkpointer)
	shutdown, abort := context.WithCancel(context.Background())
	h := &backup.Handler{
		FS: w.deps.FS, Dir: w.dataPath("backup-staging"), NodeID: w.cfg.NodeID, Shutdown: shutdown, Logger: w.deps.Logger,
		Checkpoint: func(ctx context.Context, dir string) error {
			w.saveUsage(ctx)
			// A job that has expired since the last sweep is still a live record to the store.
			_, err := w.store.Expire(ctx, time.Now(), math.MaxInt)
			if err == nil {
				err = jobs.Checkpoint(ctx, w.deps.FS.PathJoin(dir, backup.Store))
			}
			for _, f := range w.features {
				if err == nil && f.Backup != nil {
					err = f.Backup(ctx, dir)
				}
			}
			return err
		},
	}
	if supported {
		h.Clean() // the previous process may have been killed during a backup
	}
	guarded := http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		switch {
		// All other routes redact credentials, so this one is closed even on a node without tokens, and to peers.
		case !w.cfg.Auth.hasAdmin() || membership.FromPeer(r):
			httpjson.Error(rw, http.StatusForbidden, "a backup holds credentials, so it requires a token from the node's AQUIFER_ADMIN_TOKENS")
		case !supported:
			httpjson.Error(rw, http.StatusNotFound, "the node's store does not support backups")
		default:
			h.ServeHTTP(rw, r)
		}
	})
	w.register(feature{
		Name: "backup", Routes: []mux.Route{{Pattern: "GET /backup", Access: mux.Admin, Handler: guarded}},
		Drain: func(context.Context) func() { abort(); return nil }, Close: abort,
	})
}
