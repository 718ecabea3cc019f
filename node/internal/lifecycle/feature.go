package lifecycle

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// Feature is how a component plugs into the node. Each enabled feature registers one, and every field may be nil.
// The node calls Wrap, Drain and Stop in reverse order of registration, and all other hooks in order.
type Feature struct {
	// Name identifies the feature in shutdown logs and errors.
	Name string

	// Configure adds the feature's handlers and callbacks to the API.
	Configure func(*api.Config)
	// Routes are the HTTP routes that the feature adds to the API.
	Routes []mux.Route
	// Wrap adds middleware around the API. It runs before the token check, so it must not serve routes of its own.
	Wrap func(http.Handler) http.Handler
	// Health adds the feature's entry to GET /health.
	Health func(*api.Health)
	// Diagnose adds the feature's faults and notices to GET /fleet/health. It must not block. Equal sentences of several nodes are merged.
	Diagnose func(*fleetwire.Findings)
	// Measure adds the feature's readings to the node's load report.
	Measure func(*load.Readings)
	// Ready returns an error while GET /ready must fail, also for sites. It must not use the disk.
	Ready func() error
	// ReadyForJobs is Ready for a fault that leaves sites working.
	ReadyForJobs func() error
	// Usage returns the bytes that the feature uses on disk and in memory outside the Go heap. They count toward admission limits.
	Usage func() (disk, memory int64)
	// Spare returns the part of that disk space which the feature frees when jobs need it. It counts toward no limit.
	Spare func() int64
	// SoleCopies counts the jobs and transcripts of other nodes that may be only on this disk.
	SoleCopies func() int
	// Backup writes the feature's files into the directory of a backup.
	Backup func(ctx context.Context, dir string) error

	// Start is called after recovery and before any job starts.
	Start func()
	// Run gets its own goroutine, and must return when ctx ends. An error shuts the node down.
	Run func(ctx context.Context) error
	// Serving is called once the node is ready.
	Serving func()
	// Drain is called when the shutdown begins. ctx ends with the time allowed for work. If Drain returns a function, the node
	// calls it before aborting attempts, to wait for the feature.
	Drain func(ctx context.Context) (wait func())
	// Closing is called once load balancers have had time to notice the shutdown, and before the port closes. closeIfIdle rejects
	// new calls if none is in progress, and reports whether that was so.
	Closing func(ctx context.Context, closeIfIdle func() bool)
	// Stop is called after the servers have closed and before the store closes. It should return by deadline.
	Stop func(deadline time.Time) error
	// Close releases resources. It is also called when the node fails to start.
	Close func()
}

// Features lists a node's features in the order of their registration. It must not change once the node runs.
type Features []Feature

// Ready backs GET /ready.
func (fs *Features) Ready() error { return fs.ready(true) }

// ReadyForSites backs GET /ready?for=sites.
func (fs *Features) ReadyForSites() error { return fs.ready(false) }

func (fs *Features) ready(forJobs bool) (err error) {
	for _, f := range *fs {
		if err == nil && f.Ready != nil {
			err = f.Ready()
		}
		if err == nil && forJobs && f.ReadyForJobs != nil {
			err = f.ReadyForJobs()
		}
	}
	return err
}

func (fs *Features) soleCopies() (n int) {
	for _, f := range *fs {
		if f.SoleCopies != nil {
			n += f.SoleCopies()
		}
	}
	return n
}

// Health backs GET /health.
func (fs *Features) Health() (h api.Health) {
	for _, f := range *fs {
		if f.Health != nil {
			f.Health(&h)
		}
	}
	return h
}

// Measure returns the readings behind the load headers and the load in a ping.
func (fs *Features) Measure() (r load.Readings) {
	for _, f := range *fs {
		if f.Measure != nil {
			f.Measure(&r)
		}
	}
	return r
}
