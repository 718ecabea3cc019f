package pool

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	maxPools   = 1000
	maxMembers = 1000 // in each pool
	// sweepInterval is how often Run evicts silent members and resumes the members whose Retry-After has passed.
	sweepInterval = time.Second
)

// The reasons for an eviction, as in logs and metrics.
const (
	evictedSilent  = "silent"
	evictedFailing = "failing"
)

// Config configures a Registry. The Registry holds no lock while it calls these functions.
type Config struct {
	// CheckHost returns an error if the egress guard blocks a host.
	CheckHost func(host string) error
	// Share returns this node's part of the capacity of each member of a pool.
	Share func(pool string) targets.PoolShare
	// HostLimits has the limits of the members' hosts. It may be nil.
	HostLimits *hostlimit.Set
	// HintTTL is how long a rate from a member's response applies.
	HintTTL time.Duration
	// Changed is called with a pool's target name after the result of Capacity has changed.
	Changed func(target string)
	// Queues returns the targets of the job queue, and PoolQueues at least the pools among them that have jobs.
	Queues, PoolQueues func() []queue.View
	// Send sends the node's own requests to static members, through the egress guard. It must follow no redirect.
	Send func(context.Context, dispatch.Call) (dispatch.Outcome, pace.Signal)
	// LookupIP finds out whether a backend has a private address.
	LookupIP LookupIP
	Logger   *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
}

// Registry holds this node's pools in memory. It implements api.Pools, worker.Pools, placement.Pools and targets.Pools, and is
// safe for concurrent use.
type Registry struct {
	cfg       Config
	evictions *prometheus.CounterVec
	inUse     chan struct{} // closed by the first registration
	markInUse func()
	checksDue chan struct{} // capacity 1; wakes runChecks

	dns   dnsNames
	fleet fleet
	sites sync.Map // *site by target

	learned learned

	mu     sync.Mutex                // guards the fields below, and everything in the pools
	pools  map[string]*entry         // has no empty pool
	paused func(pauses.Backend) bool // nil before SetPaused
	sticky map[string]bool           // by pool ID
}

// entry is a pool with the limits that the job queue last got for it.
type entry struct {
	pool
	published targets.PoolCapacity
}

// NewRegistry returns a Registry without pools.
func NewRegistry(cfg Config) *Registry {
	r := &Registry{cfg: cfg, pools: map[string]*entry{}, inUse: make(chan struct{}), checksDue: make(chan struct{}, 1)}
	r.markInUse = sync.OnceFunc(func() { close(r.inUse) })
	r.dns.changed, r.fleet.changed = make(chan struct{}, 1), make(chan struct{}, 1)
	r.evictions = promauto.With(cfg.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_pool_evictions_total",
		Help: "Pool members that this node has evicted, by reason: silent, failing.",
	}, []string{"reason"})
	r.evictions.WithLabelValues(evictedSilent)
	r.evictions.WithLabelValues(evictedFailing)
	return r
}

// Capacity implements targets.Pools.
func (r *Registry) Capacity(id string, share targets.PoolShare) (_ targets.PoolCapacity, hasMembers bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		return e.capacity(share, time.Now()), true
	}
	return targets.PoolCapacity{}, false
}

// ExcessShares implements targets.Pools.
func (r *Registry) ExcessShares(id string, share targets.PoolShare, public bool) (most int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.pools[id]; e != nil {
		for _, m := range e.members {
			if held, shares := share.Of(m.backend.URL); share.Public[m.backend.URL] == public {
				most = max(most, m.slots.sharesInUse(shares)-held)
			}
		}
	}
	return most
}

// AnyBut implements targets.Pools.
func (r *Registry) AnyBut(listed map[string][]targets.Backend) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.pools {
		if listed[id] == nil {
			return true
		}
	}
	return false
}

// update calls edit under the lock, with an empty pool if id is unknown. It then gives the free slots to the
// requests that wait, and publishes the pool's capacity.
func (r *Registry) update(id string, edit func(p *pool, now time.Time)) {
	share := r.cfg.Share(id)
	r.mu.Lock()
	e, now := r.pools[id], time.Now()
	if e == nil {
		e = new(entry)
	}
	e.sticky = r.sticky[id]
	edit(&e.pool, now)
	e.serveWaiting(share, now)
	before := e.published
	e.published = e.capacity(share, now)
	changed := e.published != before || e.blocked
	e.blocked = false
	if r.pools[id] = e; len(e.members) == 0 {
		delete(r.pools, id)
	}
	r.mu.Unlock()
	if changed {
		r.cfg.Changed(job.PoolTarget(id))
	}
}

// refresh lets a pool act on a change that time has caused.
func (r *Registry) refresh(id string) { r.update(id, func(*pool, time.Time) {}) }

// Register adds a member, or records its heartbeat and updates it. The caller has validated the registration's fields.
func (r *Registry) Register(id string, reg apiwire.Registration) (err error) {
	if err := r.checkAddress(reg.Address); err != nil {
		return err
	}
	limiter := r.limiterAt(reg.Address)
	r.update(id, func(p *pool, now time.Time) { err = r.register(id, p, reg, limiter, now) })
	return err
}

func (r *Registry) checkAddress(address string) error {
	u, err := url.Parse(address)
	if err == nil {
		err = r.cfg.CheckHost(u.Hostname())
	}
	if err != nil {
		return fault.New(fault.Invalid, "address must have a host that this node may connect to: %v", err)
	}
	return nil
}

// register applies a heartbeat that was received at the given time. The caller holds r.mu.
func (r *Registry) register(
	id string, p *pool, reg apiwire.Registration, limiter *hostlimit.Limiter, at time.Time,
) error {
	m := p.find(reg.MemberID)
	switch {
	case m != nil && m.static:
		return errStatic(id, m.id)
	case m != nil:
		m.reputation.heartbeat()
	case len(p.members) == 0 && len(r.pools) >= maxPools:
		return limitReached("pools", maxPools, fmt.Sprintf("pool %q cannot be created: the node has the maximum of %d pools", id, maxPools))
	case len(p.members) >= maxMembers:
		return limitReached("pool_members", maxMembers,
			fmt.Sprintf("member %q cannot join: pool %q has the maximum of %d members", reg.MemberID, id, maxMembers))
	default:
		m = &member{id: reg.MemberID, reputation: newReputation()}
		p.add(m)
		r.applyPause(id, m)
		r.markInUse()
		r.cfg.Logger.Info("pool member joined", "pool", id, "member", m.id, "capacity_rps", reg.CapacityRPS)
	}
	m.address, m.capacity, m.lastHeartbeat = reg.Address, reg.CapacityRPS, at
	m.slots.declared = reg.MaxConcurrent
	r.followHost(id, p, m, limiter)
	m.interval = time.Duration(reg.HeartbeatIntervalSeconds * float64(time.Second))
	return nil
}

func errStatic(id, memberID string) error {
	return fault.New(fault.Conflict, "member %q of pool %q is listed under routes in the YAML file; change it there", memberID, id)
}

func limitReached(reason string, limit int64, detail string) error {
	return &fault.Error{Kind: fault.Overloaded, Detail: detail, Limit: &fault.Limit{Reason: reason, Limit: limit, Current: limit}}
}

// Remove removes a member. Its attempts in flight continue.
func (r *Registry) Remove(id, memberID string) error {
	var m *member
	var static bool
	r.update(id, func(p *pool, _ time.Time) {
		m = p.find(memberID)
		if static = m != nil && m.static; !static {
			p.remove(memberID)
		}
	})
	if static {
		return errStatic(id, memberID)
	}
	if m == nil {
		return fault.New(fault.NotFound, "pool %.128q has no member %.128q", id, memberID)
	}
	r.cfg.Logger.Info("pool member removed", "pool", id, "member", memberID)
	return nil
}

// evict removes a member for the given reason. The caller holds r.mu.
func (r *Registry) evict(id string, p *pool, memberID, reason string) {
	p.remove(memberID)
	r.evictions.WithLabelValues(reason).Inc()
	r.cfg.Logger.Warn("pool member evicted", "pool", id, "member", memberID, "reason", reason)
}

// Run sweeps the pools and checks their static members until ctx ends. It starts its timer only when the first member registers.
func (r *Registry) Run(ctx context.Context) error {
	if !chans.Await(ctx, r.inUse) {
		return nil
	}
	var checks sync.WaitGroup
	defer checks.Wait()
	checks.Go(func() { r.runChecks(ctx) })
	ctxtime.Every(ctx, sweepInterval, func(context.Context) { r.sweep() })
	return nil
}

// sweep evicts silent members. It also publishes the capacities, which change with time and with the shares of this node.
func (r *Registry) sweep() {
	r.wakeChecks()
	for _, id := range r.ids() {
		r.update(id, func(p *pool, now time.Time) {
			for _, m := range slices.Backward(p.members) {
				if m.silent(now) {
					r.evict(id, p, m.id, evictedSilent)
				}
			}
		})
		r.cfg.Changed(job.PoolTarget(id))
	}
}
