package node

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/carry"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/connlimit"
)

// env is what every subject may use: the settings, the program's dependencies, and the few facts that change while the node runs.
type env struct {
	cfg  Config
	deps Deps
	// followIP is egress.Config.LookupIP for all clients of the node.
	followIP func(ctx context.Context, host string) ([]netip.Addr, error)
	conns    *connlimit.Limiter // nil without Deps.Descriptors
	features lifecycle.Features

	authorities authorities
	networks    auth.Networks
	seal        cluster.Seal // signs the messages between nodes; a reload may change its secrets

	draining atomic.Bool
	via      atomic.Pointer[routes.Service] // nil until the routes exist
	carry    atomic.Pointer[carry.Service]  // likewise, and nil without a cluster
	tokens   atomic.Pointer[auth.Tokens]    // nil until the API exists
}

func newEnv(cfg Config, deps Deps) *env {
	e := &env{cfg: cfg, deps: deps.withDefaults(), authorities: newAuthorities(&cfg), networks: cfg.Auth.networks()}
	if deps.Dial == nil || deps.LookupIP != nil { // a Dial alone may resolve names in its own way
		e.followIP = e.deps.LookupIP
	}
	e.seal, _ = cluster.NewSeal(cfg.memberID(), cfg.Cluster.PeerSecret...) // Validate checks them if the node has peers
	e.conns = e.newConnLimiter()
	return e
}

// newInternalClient returns a client for the servers that an operator has configured, to which AQUIFER_EGRESS does not apply.
func (e *env) newInternalClient(allow ...string) (*egress.Client, error) {
	return egress.New(egress.Config{Dial: e.deps.Dial, LookupIP: e.followIP, Authorities: e.authorities.system, Allow: allow})
}

func (e *env) register(f feature) { e.features = append(e.features, f) }

// gauge registers a metric without labels.
func (e *env) gauge(name, help string, value func() float64) {
	promauto.With(e.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
}

func (e *env) checkDraining() error {
	if e.draining.Load() {
		return fault.New(fault.Draining, "the node is draining")
	}
	return nil
}

// currentRoutes returns the named routes, or nil until they exist.
func (e *env) currentRoutes() routing.Table {
	if service := e.via.Load(); service != nil {
		return service.Routes()
	}
	return nil
}

func (e *env) hasRoutes() bool { return len(e.currentRoutes()) > 0 }

// usesSQLite reports whether the store is a SQLite file. An existing file at DB_PATH selects SQLite whatever the setting says,
// because a Pebble store is a directory.
func (e *env) usesSQLite() bool {
	if e.deps.OpenStore != nil {
		return false
	}
	info, err := e.deps.FS.Stat(e.cfg.DBPath)
	return e.cfg.StoreBackend == "sqlite" || err == nil && info.Mode().IsRegular()
}

// dataPath returns the path of other data on the store's volume: inside a store's directory, or beside a SQLite file.
func (e *env) dataPath(name string) string {
	if e.usesSQLite() {
		return e.cfg.DBPath + "-" + name
	}
	return e.deps.FS.PathJoin(e.cfg.DBPath, name)
}

// tempDir returns the directory for tempfile.Create. It is on the store's volume, unless the store does not use real files.
func (e *env) tempDir() string {
	if e.deps.OpenStore != nil || e.deps.FS != vfs.Default {
		return ""
	}
	return filepath.Dir(e.dataPath("temp"))
}

// hasStoredData reports whether an earlier process has used DB_PATH.
func (e *env) hasStoredData() bool {
	names, _ := e.deps.FS.List(e.cfg.DBPath) // none for a SQLite file
	info, err := e.deps.FS.Stat(e.cfg.DBPath)
	return len(names) > 0 || err == nil && !info.IsDir()
}

// bufferedRand reads crypto/rand in blocks. A read for each job ID is the deepest call of a submission, and would make the
// connection's stack grow again after every garbage collection.
type bufferedRand struct {
	mu     sync.Mutex
	source *bufio.Reader
}

func newBufferedRand() *bufferedRand { return &bufferedRand{source: bufio.NewReader(rand.Reader)} }

func (r *bufferedRand) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Read(p)
}

// lastWrite returns when an earlier process last changed the store's files, or else the present. Call it before the
// store is opened.
func (e *env) lastWrite() time.Time {
	paths := []string{e.cfg.DBPath, e.dataPath("wal")} // SQLite's
	names, _ := e.deps.FS.List(e.cfg.DBPath)           // Pebble's
	for _, name := range names {
		paths = append(paths, e.dataPath(name))
	}
	var last time.Time
	for _, path := range paths {
		if info, err := e.deps.FS.Stat(path); err == nil && !info.IsDir() && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return cmp.Or(last, time.Now())
}
