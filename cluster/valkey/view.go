package valkey

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

var (
	// ErrNotRunning means that Run has not started or has returned, so an announcement was not sent.
	ErrNotRunning = errors.New("the Valkey provider is not running")
	// ErrRunning is returned by Run if another call to Run is in progress.
	ErrRunning = errors.New("the Valkey provider is already running")
)

const (
	// retryDelay is the longest wait after a failed heartbeat.
	retryDelay = 500 * time.Millisecond
	// minHeartbeatGap is the shortest wait between heartbeats. It applies while another member's heartbeat is about to expire.
	minHeartbeatGap = 20 * time.Millisecond
)

// View implements cluster.View and cluster.Placement on top of Valkey. It stays current while Run runs.
type View struct {
	*cluster.Board
	cfg     Config
	store   *store
	cache   *ownerCache
	metrics *metrics

	running atomic.Bool
	wakeup  chan struct{} // makes Run send a heartbeat now
	lease   *lease
	// lastErr is the error of the last heartbeat that was sent, or nil if it succeeded.
	lastErr atomic.Pointer[error]

	// heartbeatMu serializes heartbeats, so that an old state never overwrites a new one. It guards members, dataLost and
	// registered.
	heartbeatMu sync.Mutex
	members     memberTable
	dataLost    bool // Valkey has lost its data since members was last updated
	registered  bool // Valkey may hold a heartbeat from this node

	left sync.Map // IDs of the members that have voted Left since members was last updated

	nextAdoption time.Time // when adopt runs next; owned by Run

	// placeMu keeps the release of idle tenants from racing with a placement of the same tenants.
	placeMu sync.RWMutex
}

var (
	_ cluster.View      = (*View)(nil)
	_ cluster.Placement = (*View)(nil)
)

// New returns the View of a node that has not joined the cluster yet. It returns an error if the configuration is invalid.
func New(c Config) (*View, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	v := &View{
		Board: cluster.NewBoard(c.Self), cfg: c, store: newStore(c), wakeup: make(chan struct{}, 1), lease: newLease(c.TTL),
	}
	v.cache = newOwnerCache(c)
	v.metrics = newMetrics(c.Registerer, v.cache, v.Board)
	return v, nil
}

// Run joins the cluster, sends heartbeats, and leaves when ctx is canceled. It tolerates Valkey outages. The only error is
// ErrRunning.
func (v *View) Run(ctx context.Context) error {
	if !v.running.CompareAndSwap(false, true) {
		return ErrRunning
	}
	defer v.leave(context.WithoutCancel(ctx))
	var asking sync.WaitGroup
	defer asking.Wait()
	asking.Go(func() { v.runAssentLoop(ctx) })
	timer := time.NewTimer(0)
	defer timer.Stop()
	for nextRenewal := time.Now(); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-v.wakeup:
		}
		err := v.heartbeat(ctx)
		if now := time.Now(); err == nil && v.lease.state(now) != leaseExpired && (v.cache.needsReclaim() || !now.Before(nextRenewal)) {
			v.renew(ctx, now)
			nextRenewal = now.Add(v.cfg.Heartbeat)
		}
		timer.Reset(v.nextDelay(err))
	}
}

// nextDelay returns the wait before the next heartbeat. That is the heartbeat interval, or less if the last heartbeat failed or
// if this node's promise or another member's heartbeat expires sooner.
func (v *View) nextDelay(failure error) time.Duration {
	if failure != nil {
		return min(v.cfg.Heartbeat, retryDelay)
	}
	now := time.Now()
	if held := v.lease.promiseRemaining(now); held > 0 {
		return min(v.cfg.Heartbeat, held)
	}
	v.heartbeatMu.Lock()
	defer v.heartbeatMu.Unlock()
	return max(v.members.nextExpiry(v.cfg.Self.ID, now.Add(v.cfg.Heartbeat)).Sub(now), minHeartbeatGap)
}

// heartbeat publishes this node's record and updates the membership.
func (v *View) heartbeat(ctx context.Context) error {
	v.heartbeatMu.Lock()
	defer v.heartbeatMu.Unlock()
	if !v.running.Load() {
		return ErrNotRunning
	}
	now, self := time.Now(), v.self()
	v.registered = true // a call that fails may still have taken effect
	h, err := v.store.heartbeat(ctx, self, v.cfg.TTL)
	if err != nil {
		v.recordFailure(ctx, "beat", err)
		if ctx.Err() == nil {
			v.lease.miss()
			if !errors.Is(err, link.ErrDown) { // ErrDown is less informative than the error that opened the breaker
				v.lastErr.Store(&err)
			}
		}
		v.unsettleIfExpired()
		return err
	}
	if h.taken != "" {
		v.registered = false
		v.lease.revoke()
		v.publish(v.members.merge(h.members, 0, now, time.Now()), &cluster.TakenError{ID: self.ID, Address: h.taken})
		return nil
	}
	v.applyReply(ctx, h, now)
	return nil
}

// applyReply processes the reply to a heartbeat that was sent at now. The caller must hold v.heartbeatMu.
func (v *View) applyReply(ctx context.Context, h heartbeatReply, now time.Time) {
	before, after := v.lease.renew(now)
	v.lastErr.Store(nil)
	v.dataLost = before != leaseExpired && (v.dataLost || !h.known)
	switch {
	case before == leaseExpired: // other nodes may have taken over tenants
		v.cache.invalidateAll()
	case before == leaseFrozen: // no node has taken over tenants
		v.cache.requestReclaim()
	case !h.known:
		v.cfg.Logger.WarnContext(ctx, "valkey has lost its data")
		v.cache.requestReclaim()
	}
	if after != leaseFresh {
		return // peers that rely on this node's promise still use the old membership
	}
	var lostTTL time.Duration
	if v.dataLost {
		lostTTL = v.cfg.TTL
	}
	v.publish(v.members.merge(h.members, lostTTL, now, time.Now()), nil)
	v.dataLost = false
	v.left.Clear()
	v.updateStale(time.Now())
}

// self returns this node with its current load.
func (v *View) self() cluster.Member {
	self := v.Board.Roster().Self
	self.ActiveTenants = v.cache.ownedCount()
	if v.cfg.Load != nil {
		self.ActiveTenants = max(self.ActiveTenants, v.cfg.Load())
	}
	return self
}

// publish makes k the roster. The caller must hold v.heartbeatMu.
func (v *View) publish(k memberTable, unsettled error) {
	v.members = k
	members, left := k.members(), k.left()
	load := v.self().ActiveTenants
	v.Edit(func(r *cluster.Roster) {
		r.Self.ActiveTenants, r.Members, r.Left, r.Unsettled = load, members, left, unsettled
	})
}

// unsettleIfExpired marks the roster as unsettled if the lease has expired.
func (v *View) unsettleIfExpired() {
	now := time.Now()
	if v.lease.state(now) != leaseExpired {
		return
	}
	v.updateStale(now)
	v.Edit(func(r *cluster.Roster) {
		_, taken := errors.AsType[*cluster.TakenError](r.Unsettled)
		if !taken { // keep a duplicate ID visible, because the operator must fix that first
			r.Unsettled = v.outageError()
		}
	})
}

// lastError returns the error of the last heartbeat, or nil if it succeeded.
func (v *View) lastError() error {
	if err := v.lastErr.Load(); err != nil {
		return *err
	}
	return nil
}

// outageError returns the Roster.Unsettled error for a node that cannot use Valkey.
func (v *View) outageError() error {
	if why := v.lastError(); link.Refuses(why) || errors.Is(why, errNoHashTag) {
		return fmt.Errorf("valkey returned an error: %w", why)
	}
	if why, ok := errors.AsType[*tls.CertificateVerificationError](v.lastError()); ok {
		return fmt.Errorf("the certificate of valkey is not accepted: %w", why.Err)
	}
	if v.lease.lastRenewal().IsZero() {
		return errors.New("valkey has not responded yet")
	}
	return fmt.Errorf("valkey has not responded for %v", v.cfg.TTL)
}

// Roster returns the current roster. The roster is unsettled once the lease has expired, even if the process was suspended and
// Run has not noticed yet.
func (v *View) Roster() *cluster.Roster {
	r := v.Board.Roster()
	if r.Unsettled == nil && v.lease.state(time.Now()) == leaseExpired {
		v.unsettleIfExpired()
		r = v.Board.Roster()
	}
	return r
}

// Announce sets this node's state to s and writes it to Valkey. Other nodes see it with their next heartbeat.
func (v *View) Announce(ctx context.Context, s cluster.State) error {
	v.Edit(func(r *cluster.Roster) { r.Self.State = s })
	err := v.heartbeat(ctx)
	if err != nil {
		v.wake()
	}
	return err
}

// wake triggers the next heartbeat immediately.
func (v *View) wake() { chans.Notify(v.wakeup) }

// leave removes this node from the cluster.
func (v *View) leave(ctx context.Context) {
	v.heartbeatMu.Lock()
	defer v.heartbeatMu.Unlock()
	v.running.Store(false)
	if v.registered {
		if err := v.store.leave(ctx, v.Board.Roster().Self); err != nil {
			v.recordFailure(ctx, "leave", err)
		}
	}
	v.registered, v.members = false, nil
	v.lease.revoke()
	v.Edit(func(r *cluster.Roster) { r.Members, r.Stale, r.Unsettled = nil, time.Time{}, ErrNotRunning })
}

// recordFailure counts and logs a failed Valkey call, unless the caller canceled it.
func (v *View) recordFailure(ctx context.Context, call string, err error) {
	if ctx.Err() != nil {
		return
	}
	v.metrics.failed(call)
	v.cfg.Logger.DebugContext(ctx, "valkey call failed", "call", call, "error", err)
}

// Failures returns the number of failed Valkey calls.
func (v *View) Failures() int64 { return v.metrics.total.Load() }
