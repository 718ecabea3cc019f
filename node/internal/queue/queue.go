package queue

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Queue.
type Config struct {
	// Line is the kind of queue: jobs or webhook deliveries.
	Line job.Line
	// Window is the number of entries that each tenant queue keeps in memory; 0 means 64. A larger window means fewer store
	// reads and more memory for long queues.
	Window int
	// KeepsBacklog makes a draining queue start no stored job. It requires Draining.
	KeepsBacklog bool
	// HeldBytes limits the cache of waiting jobs, which saves a store read when a job starts; 0 means 16 MiB.
	HeldBytes int64
	// Settings returns the limits for a host. The queue calls it when it first sees a target and during Reconfigure. Locks are
	// held, so Settings must not call the queue.
	Settings func(host string) pace.Settings
	// HostLimits, unless nil, enforces the limits in pace.Settings.HostWide together with the hosts' other senders. The
	// queue reconfigures it.
	HostLimits *hostlimit.Set
	// Paused reports whether sending to a host is paused. The queue calls it together with Settings. If it is nil, no host is
	// paused.
	Paused func(host string) bool
	// PauseReason, unless nil, names the cause of a pause. Locks are held.
	PauseReason func(host string) waitreason.Reason
	// DiskWait, unless nil, returns the latest period in which the Runner starts no job for lack of disk space. Locks are
	// held.
	DiskWait func() hold.Period
	// DefaultHold, unless nil, returns how a host's work waits out an outage. The queue calls it together with Settings.
	DefaultHold func(host string) hold.Default
	// Delivery, unless nil, returns the rules for a host's work. The queue calls it together with Settings.
	Delivery delivery.Source
	// KnownHosts, unless nil, extends that hold to the targets that have responded to other processes.
	KnownHosts *knownhosts.Set
	// Draining, unless nil, reports whether the node is shutting down, which is final. No line of a batch starts then.
	Draining func() bool
	// CountTenants makes the queue track each tenant's backlog across all targets.
	CountTenants bool
	// TenantMetrics enables per-tenant metrics. It requires CountTenants.
	TenantMetrics bool
	Backlog       Backlog
	// Read returns a stored job, which a target with pace.Metering needs for the job's price. If Read is nil, a job that is
	// pushed without its snapshot costs 1.
	Read   func(context.Context, job.ID) (job.Snapshot, error)
	Runner Runner
	// Pools, unless nil, reserves a member for a route's call to a pool before the call gets its permit.
	Pools placement.Pools
	// Users, unless nil, limits each user of a route. Call Reconfigure after its limits have changed.
	Users *userlimit.Policy
	// HasOneShare, unless nil, reports whether a user gets one fair share for all API keys. It requires Read.
	HasOneShare func(user string) bool
	// Prompts, unless nil, lets the calls to pools and to targets with an adaptive limit be scheduled by their prompts.
	Prompts *placement.Prompts
	Logger  *slog.Logger // nil: silent
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Backlog reads the entries of tenant queues that do not fit in memory. store.Lanes implements it.
type Backlog interface {
	// Lane returns up to limit entries of one tenant queue whose order is greater than after, in ascending order.
	Lane(ctx context.Context, line job.Line, lane job.Lane, after job.Order, limit int) ([]job.Entry, error)
	// Ahead counts the entries of a tenant queue whose order is strictly between after and before. It stops counting at limit.
	Ahead(ctx context.Context, line job.Line, lane job.Lane, after, before job.Order, limit int) (int, error)
}

// Queue schedules all waiting work of one kind, either jobs or webhook deliveries. It is safe for concurrent use.
type Queue struct {
	cfg         Config
	epoch       time.Time // origin of Place.since
	counts      counts
	tenants     *tenants     // nil if they are not counted
	cachedBytes atomic.Int64 // bytes of cached job snapshots
	decoding    contentcoding.Limiter
	held        atomic.Pointer[heldBacklog]
	finishBy    atomic.Pointer[time.Time] // nil until the node stops

	busy atomic.Bool // Run is active, until its last goroutine has ended
	// run is non-nil while permits may be issued. A target loads it under its own lock. After clearing run and taking a
	// target's lock, the caller can therefore be sure that the target starts no more jobs.
	run     atomic.Pointer[run]
	working sync.WaitGroup // running jobs, workers, readers and armed timers
	workers workers
	started chan struct{} // closed by the first Run
	once    sync.Once

	mu          sync.RWMutex // guards the fields below, so a name has one target; lock it before a target's mu, never after
	targets     map[string]*target
	idleTargets map[string]idleTarget // kept apart, so that a health check need not visit them
	pruneAt     int                   // number of all targets at which idle ones are pruned early
}

// run holds the contexts of one call to Run.
type run struct {
	reads   context.Context // for store reads; ends when the queue stops
	runners context.Context // for Runners; never cancelled
}

// New returns an empty queue.
func New(cfg Config) *Queue {
	if cfg.Window <= 0 {
		cfg.Window = 64
	}
	if cfg.HeldBytes <= 0 {
		cfg.HeldBytes = 16 << 20
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	q := &Queue{
		cfg: cfg, epoch: time.Now(), started: make(chan struct{}),
		targets: map[string]*target{}, idleTargets: map[string]idleTarget{}, pruneAt: maxIdleTargets,
	}
	q.counts.metrics = newMetrics(q)
	if cfg.CountTenants {
		q.tenants = newTenants()
	}
	return q
}

// ErrRunning is returned by Run if another call to Run is still active.
var ErrRunning = errors.New("queue: already running")

// Run starts jobs until ctx ends, and then waits for the running ones to return. It may be called again afterwards. The queue
// accepts jobs even while Run is not active.
func (q *Queue) Run(ctx context.Context) error {
	if !q.busy.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer q.busy.Store(false)
	if ctx.Err() != nil {
		return nil
	}
	q.workers.open()
	q.run.Store(&run{reads: ctx, runners: context.WithoutCancel(ctx)})
	q.each((*target).start)
	q.once.Do(func() { close(q.started) })
	for ctxtime.Sleep(ctx, pruneInterval) {
		q.mu.Lock()
		q.pruneTargets(maxIdleTargets)
		q.mu.Unlock()
	}
	q.run.Store(nil)
	q.each((*target).stop)
	q.workers.close()
	q.working.Wait()
	return nil
}

// Started returns a channel that is closed once Run begins to start jobs. Until then, Direct rejects every job.
func (q *Queue) Started() <-chan struct{} { return q.started }

// Reconfigure reloads the settings of every target. It resets a target's per-tenant throttles if the settings changed in
// anything but Parts, or if renew returns true for the host. renew may be nil.
func (q *Queue) Reconfigure(renew func(host string) bool) {
	q.cfg.HostLimits.ReconfigureAll()
	q.each(func(t *target) { t.configure(renew != nil && renew(t.host)) })
}

func (q *Queue) paused(host string) bool { return q.cfg.Paused != nil && q.cfg.Paused(host) }

func (q *Queue) defaultHold(host string) hold.Default {
	if q.cfg.DefaultHold == nil {
		return hold.Default{}
	}
	return q.cfg.DefaultHold(host)
}

// each calls do for every target in sequence.
func (q *Queue) each(do func(*target)) {
	q.mu.RLock()
	all := slices.AppendSeq(make([]*target, 0, len(q.targets)+len(q.idleTargets)), maps.Values(q.targets))
	for _, t := range q.idleTargets {
		all = append(all, t.target)
	}
	q.mu.RUnlock()
	for _, t := range all {
		do(t)
	}
}

// Load describes the backlog of the queue, of one target and of one tenant queue. It is used for admission and reported to
// targets.
type Load struct {
	Total         int64   // unfinished jobs in the whole queue
	Waiting       int64   // unfinished jobs that wait for a permit; excludes scheduled retries
	Rate          float64 // the target's current rate limit, per second
	ActiveLanes   int     // the target's tenant queues with unfinished jobs
	TargetBacklog int     // unfinished jobs of the target
	LaneBacklog   int     // unfinished jobs of the tenant queue, of all priorities
	// BatchLanes and BatchBacklog are the parts of ActiveLanes and TargetBacklog that are lines of batches. No backlog limit counts them.
	BatchLanes, BatchBacklog int
	// MaxBacklog is the backlog limit that the target asked for, if any. It expires at MaxBacklogUntil.
	MaxBacklog      pace.Hint[int]
	MaxBacklogUntil time.Time
}

// Load returns the current load for a tenant queue and its target.
func (q *Queue) Load(l job.Lane) Load {
	if t := q.find(l.Target); t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.load(t.findBranch(l.Tenant))
	}
	return Load{Total: q.counts.backlog.Load(), Waiting: q.counts.waiting.Load(), Rate: q.cfg.Settings(l.Host()).Own().RPS}
}

// Loads calls see with the load of each target that is not idle. LaneBacklog is always zero.
func (q *Queue) Loads(see func(Load)) {
	for _, t := range q.busyTargets() {
		t.mu.Lock()
		l := t.load(nil)
		t.mu.Unlock()
		see(l)
	}
}

// Stats holds the totals of a queue.
type Stats struct {
	Backlog  int // unfinished jobs, in memory or on disk
	Waiting  int // unfinished jobs that wait for a permit; excludes scheduled retries
	InFlight int // concurrency slots in use
	Targets  int // targets with unfinished jobs
	Lanes    int // tenant queues with unfinished jobs
}

// Stats returns the current totals.
func (q *Queue) Stats() Stats {
	c := &q.counts
	return Stats{
		Backlog: int(c.backlog.Load()), Waiting: int(c.waiting.Load()), InFlight: int(c.inFlight.Load()),
		Targets: int(c.targets.Load()), Lanes: int(c.tenantQueues.Load()),
	}
}

// Released returns the number of attempts that have ended, direct attempts included.
func (q *Queue) Released() int64 { return q.counts.released.Load() }

// WaitIdle blocks until no job is queued or running, or returns ctx's error if ctx ends first. Jobs that are scheduled for a
// later retry do not count.
func (q *Queue) WaitIdle(ctx context.Context) error { return q.counts.waitIdle(ctx) }
