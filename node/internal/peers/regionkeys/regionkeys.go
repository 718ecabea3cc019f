// Package regionkeys gives each region a record of the other regions' idempotency keys, so that a new job waits for no
// distant round trip.
//
// A node sends a record of each of its jobs in the background (send.go). In the other region, the first two members in
// the ranking of the job's tenant store it (receive.go, table.go). They are the tenant's owner and its successor.
//
// A record shows where to ask. The job's region still decides whether a request is a duplicate, and the record stands
// in for it only while it cannot respond. An outdated record therefore costs a round trip, and records need no
// versions. A missing record lets a job run twice, so a member keeps a mark for each sender, in the same write as the
// records: it has all of that sender's changes up to the mark. The sender continues from there after a restart of
// either side, a lost disk or a failed write (resync.go). Until it has, Lookup reports its region as incomplete.
//
// A record has about 60 bytes. Together they take up to a tenth of the store, and aquifer fleet shows a notice if the oldest must
// make room. They are the store's pairs under rk/, and the marks are those under rm/.
//
// While the job's region is silent, a repeat of a finished job is a duplicate without a result. A repeat of an unfinished one gets
// 503, unless Valkey has its copy. A call through a route cannot join a job in another region, so it gets an error that names the
// job. Without Valkey, a repeat that demands the durability replicated gets 503 until the job has finished.
package regionkeys

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// tick is how long a change waits for others to share its request.
const tick = 500 * time.Millisecond

// Config configures a Service.
type Config struct {
	Region, NodeID string
	Jobs           store.Store
	// Pairs holds the other regions' records. If it is nil, the node stores none.
	Pairs store.KeyValues
	// Full reports whether the disk has no room for records, and Budget how many bytes they may take.
	Full   func() bool
	Budget func() int64

	// Cluster is nil for a node that is alone in its region.
	Cluster Cluster
	// Regions reaches the other regions, and Listed names them.
	Regions exchange.Peers
	Listed  func() []string
	// SharedBefore returns a time in Unix ms. The node sends the records of the jobs that were accepted before it.
	SharedBefore func() int64
	// Takes reports whether this region observes the idempotency keys of another.
	Takes func(region string) bool

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Cluster is the node's cluster.
type Cluster interface {
	exchange.Peers
	// Settled returns an error until the node knows the members.
	Settled() error
	Members() []cluster.Member
	// Serves reports whether another member responds, and runs a release that stores records.
	Serves(id string) bool
}

// Service sends a node's records and stores those of other regions. It is safe for concurrent use. The methods that
// report changes do nothing on a nil Service.
type Service struct {
	Config
	table     *table
	startedAt time.Time
	// hasRegions is set while another region is listed, and sharing while the node also sends its records.
	hasRegions, sharing atomic.Bool
	membersChangedAt    atomic.Int64 // in Unix ms

	collecting sync.Mutex // serializes rounds, so that each feed gets a job's records in order; guards refreshAt
	refreshAt  time.Time

	mu      sync.Mutex // guards the fields below
	changes map[job.ID]*job.Key
	feeds   map[string]*feed
	lagging map[sender]time.Time // when each sender was last found to be ahead of its mark
}

// New returns a Service that contacts no node before Run.
func New(ctx context.Context, c Config) (*Service, error) {
	s := &Service{
		Config: c, table: &table{pairs: c.Pairs}, startedAt: time.Now(), refreshAt: time.Now().Add(refreshInterval),
		changes: make(map[job.ID]*job.Key), feeds: make(map[string]*feed), lagging: make(map[sender]time.Time),
	}
	s.hasRegions.Store(true) // until the first round
	gauge := func(name, help string, value func() int) {
		opts := prometheus.GaugeOpts{Name: name, Help: help}
		promauto.With(c.Registerer).NewGaugeFunc(opts, func() float64 { return float64(value()) })
	}
	gauge("aquifer_region_keys", "Idempotency keys of other regions that the node stores, counted about once a minute.",
		func() int { return int(s.table.counted.Load()) })
	gauge("aquifer_region_keys_unsent", "Changes of idempotency keys that wait to be sent to other regions.", s.unsent)
	return s, s.table.open(ctx)
}

// Run sends records and deletes the expired ones until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { s.sweepLoop(ctx) })
	var members uint64
	for range ctxtime.Rounds(ctx, tick) {
		if now := digestOf(s.members(), 0); now != members {
			members = now
			s.membersChangedAt.Store(time.Now().UnixMilli())
		}
		for _, f := range s.round(ctx) {
			if f.due() && f.tryLock() {
				running.Go(func() {
					defer f.unlock()
					f.update(ctx)
				})
			}
		}
	}
	return nil
}

// Flush sends the last changes of a node that stops.
func (s *Service) Flush(ctx context.Context) {
	var sending sync.WaitGroup
	defer sending.Wait()
	for _, f := range s.round(ctx) {
		sending.Go(func() {
			if f.unsent() > 0 && f.lock(ctx) {
				defer f.unlock()
				_ = f.sendPending(ctx, false) // the next process continues from the marks
			}
		})
	}
}

// Diagnose reports to the fleet's health that the node lacks room for records.
func (s *Service) Diagnose(f *fleetwire.Findings) {
	if time.Since(time.UnixMilli(s.table.evictedAt.Load())) < time.Hour {
		f.Noticef("%s has dropped the oldest idempotency keys of other regions for room, so a late repeat can run twice. "+
			"Give it more disk space.", s.NodeID)
	}
}

func (s *Service) sweepLoop(ctx context.Context) {
	const minPause, pauseFactor, check = time.Minute, 200, 10 * time.Second
	var due time.Time
	for range ctxtime.Rounds(ctx, check) {
		if !s.table.used.Load() {
			continue
		}
		limit, began := s.Budget()/storedBytes, time.Now()
		if began.Before(due) && s.table.atMost.Load() <= limit {
			continue
		}
		if err := s.table.sweep(ctx, limit); err != nil && ctx.Err() == nil {
			s.Logger.Warn("could not delete the expired idempotency keys of other regions", "error", err)
		}
		due = time.Now().Add(max(minPause, pauseFactor*time.Since(began)))
	}
}
