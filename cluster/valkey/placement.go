package valkey

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// batchSize is how many tenants one call renews or releases. It is small enough not to block Valkey.
const batchSize = 256

// adoptionsPerIdle is how many times per Config.Idle the node looks for tenants that have work here but are not in its cache.
const adoptionsPerIdle = 4

// errPromised is why an assignment from Valkey is discarded: the lease froze during the call.
var errPromised = errors.New("assignment discarded: the node has promised not to take over tenants")

// Place returns the owner of a tenant, from the cache if possible. While Valkey is unavailable, it returns the last known owner
// if that member is still active. Otherwise it returns false, and the ranking decides.
func (v *View) Place(ctx context.Context, key string, rank func() []cluster.Member) (cluster.Member, bool) {
	r, now := v.Roster(), time.Now()
	if r.Unsettled != nil {
		return cluster.Member{}, false
	}
	id, current := v.cache.owner(key, now)
	last, there := r.Member(id)
	there = there && last.State == cluster.Active
	// If a peer forwarded the request here but the cache names another owner, one of the two caches is stale.
	contested := id != v.cfg.Self.ID && cluster.Forwarded(ctx)
	if current && there && !contested {
		v.metrics.cached.Inc()
		return last, true
	}
	if v.lease.state(now) == leaseFrozen {
		v.metrics.fallback.Inc()
		if !there {
			v.claim(key, rank(), now)
		}
		return last, there
	}
	named, ok, err := v.assign(ctx, key, rank, there, now)
	switch {
	case err != nil:
		v.recordFailure(ctx, "assign", err)
	case ok:
		v.metrics.fromValkey.Inc()
		return named, true
	}
	v.metrics.fallback.Inc()
	return last, there && err != nil
}

// Assigned returns the ID of the member to which Valkey has assigned key, or "". Unlike Place, it neither makes nor
// extends an assignment.
func (v *View) Assigned(ctx context.Context, key string) (string, error) {
	return run(ctx, v.store, v.store.assignedLua, "assignment:"+hashOf(key), nil, valkey.ValkeyResult.ToString)
}

// Doubt invalidates the cached owner of key, so that the next Place asks Valkey.
func (v *View) Doubt(key string) { v.cache.invalidate(key) }

// claim caches this node as the owner of a tenant without a known owner, if this node ranks first. The assignment is written to
// Valkey when Valkey recovers.
func (v *View) claim(key string, ranked []cluster.Member, now time.Time) {
	if len(ranked) == 0 || ranked[0].ID != v.cfg.Self.ID {
		return
	}
	v.placeMu.RLock()
	defer v.placeMu.RUnlock()
	v.cache.put(key, hashOf(key), v.cfg.Self.ID, now)
}

// assign asks Valkey for the owner and caches the result as of now. hadOwner is true if the tenant probably has one.
func (v *View) assign(ctx context.Context, key string, rank func() []cluster.Member, hadOwner bool, now time.Time) (cluster.Member, bool, error) {
	v.placeMu.RLock()
	defer v.placeMu.RUnlock()
	hash := hashOf(key)
	a, err := v.choose(ctx, key, hash, rank, hadOwner)
	if a.found && v.lease.state(time.Now()) == leaseFrozen {
		return cluster.Member{}, false, errPromised
	}
	if a.found {
		v.cache.put(key, hash, a.owner.ID, now)
		if m, _ := v.Board.Roster().Member(a.owner.ID); m.State != cluster.Active {
			v.wake() // to refresh the roster
		}
	}
	return a.owner, a.found, err
}

// choose asks Valkey to pick the owner among the ranked members and any that joined since the last heartbeat. Without the new
// members, the first nodes to start would get all tenants.
func (v *View) choose(ctx context.Context, key, hash string, rank func() []cluster.Member, hadOwner bool) (assignReply, error) {
	t := assignment{hash, v.cfg.assignmentTTL()}
	if hadOwner { // a call without candidates assigns no new owner, and costs the same in a cluster of any size
		a, err := v.store.assign(ctx, t, nil, nil)
		if a.found || err != nil {
			return a, err
		}
	}
	ranked := rank()
	a, err := v.store.assign(ctx, t, ranked, ids(v.active(), ranked))
	if !a.hasUnknown {
		return a, err
	}
	if len(a.unknown) > 0 {
		v.wake() // to refresh the roster
	}
	return v.store.assign(ctx, t, cluster.Rank(slices.Concat(ranked, a.unknown), key), nil)
}

// active returns the members that are known to be active. Draining members are omitted, because they may have restarted since.
func (v *View) active() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(v.Board.Roster().Members), func(m cluster.Member) bool { return m.State != cluster.Active })
}

func ids(lists ...[]cluster.Member) (all []string) {
	for _, list := range lists {
		for _, m := range list {
			all = append(all, m.ID)
		}
	}
	return all
}

// Release removes the assignment of key to owner.
func (v *View) Release(ctx context.Context, key, owner string) {
	v.cache.forget(key, owner)
	if v.lease.state(time.Now()) == leaseFrozen {
		return
	}
	if err := v.store.release(ctx, owner, true, hashOf(key)); err != nil {
		v.recordFailure(ctx, "release", err)
	}
}

// renew extends the assignments of this node's active tenants and releases those of its idle tenants.
func (v *View) renew(ctx context.Context, now time.Time) {
	active, quiet, reclaim := v.cache.due(now)
	idle := quiet[:0]
	for _, m := range quiet {
		if v.cache.hasWork(m) {
			active = append(active, m)
		} else {
			idle = append(idle, m)
		}
	}
	for list := range slices.Chunk(active, batchSize) {
		kept, err := v.store.renew(ctx, v.cfg.Self.ID, hashes(list), v.cfg.assignmentTTL(), reclaim)
		if err != nil {
			v.recordFailure(ctx, "renew", err)
			if reclaim {
				v.cache.requestReclaim()
			}
			return
		}
		v.cache.renewed(list, kept, now)
	}
	for list := range slices.Chunk(idle, batchSize) {
		v.releaseIdle(ctx, list, now)
	}
	v.adopt(ctx, now)
}

// adopt renews tenants that have work on this node but no requests, such as those with recovered or handed-off jobs. It adopts
// only tenants that Valkey already assigns to this node.
func (v *View) adopt(ctx context.Context, now time.Time) {
	if v.cfg.Work == nil || now.Before(v.nextAdoption) {
		return
	}
	for list := range slices.Chunk(v.cache.notOwned(v.cfg.Work()), batchSize) {
		names := make([]string, len(list))
		for i, key := range list {
			names[i] = hashOf(key)
		}
		v.placeMu.RLock()
		own, err := v.store.renew(ctx, v.cfg.Self.ID, names, v.cfg.assignmentTTL(), false)
		for i := range list {
			if err == nil && own[i] == 1 {
				v.cache.put(list[i], names[i], v.cfg.Self.ID, now)
			}
		}
		v.placeMu.RUnlock()
		if err != nil {
			v.recordFailure(ctx, "renew", err)
			return
		}
	}
	v.nextAdoption = now.Add(v.cfg.Idle / adoptionsPerIdle)
}

// releaseIdle releases idle tenants. If the call fails, their assignments expire on their own.
func (v *View) releaseIdle(ctx context.Context, list []ownedTenant, now time.Time) {
	v.placeMu.Lock()
	defer v.placeMu.Unlock()
	ended := v.cache.evictIdle(list, now)
	if len(ended) == 0 {
		return
	}
	if err := v.store.release(ctx, v.cfg.Self.ID, false, ended...); err != nil {
		v.recordFailure(ctx, "release", err)
	}
}

func hashes(list []ownedTenant) []string {
	names := make([]string, len(list))
	for i, m := range list {
		names[i] = m.hash
	}
	return names
}
