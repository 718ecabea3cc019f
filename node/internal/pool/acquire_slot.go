package pool

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/worker"
)

// maxSlotWait is how long an attempt waits for a slot that was free when the queue issued its permit.
const maxSlotWait = time.Second

// Acquire implements worker.Pools.
func (r *Registry) Acquire(ctx context.Context, id, avoid string) (worker.Member, bool) {
	return r.Pick(ctx, worker.Choice{Pool: id, Avoid: avoid})
}

// Pick implements worker.Balancer.
func (r *Registry) Pick(ctx context.Context, want worker.Choice) (worker.Member, bool) {
	var timeout <-chan time.Time
	for {
		to, wait, freed := r.reserve(want)
		switch {
		case to.Lease != nil:
			return r.await(ctx, to, wait)
		case freed == nil:
			return worker.Member{}, false
		case timeout == nil && want.Tried == nil:
			timeout = time.After(maxSlotWait)
		}
		select {
		case <-freed:
		case <-timeout:
			return worker.Member{}, false
		case <-ctx.Done():
			return worker.Member{}, false
		}
	}
}

// reserve takes a slot, and returns the wait for the member's rate limiter. If there is no slot yet, it returns a channel that is
// closed when there may be one.
func (r *Registry) reserve(want worker.Choice) (to worker.Member, wait time.Duration, freed <-chan struct{}) {
	share := r.cfg.Share(want.Pool)
	r.update(want.Pool, func(p *pool, now time.Time) {
		c := p.conditions(share, now)
		var m *member
		m, wait = p.pick(want, &c)
		if m == nil {
			if p.mayGetRoom(want, &c) {
				freed = p.awaitSlot()
			}
			return
		}
		l := &lease{pool: p, member: m, adaptive: m.adaptive(share), suspect: want.Suspect, tried: want.Tried}
		l.take(now)
		to = worker.Member{Pool: want.Pool, ID: m.id, Address: m.address, Lease: l}
	})
	return to, wait, freed
}

// await waits for a member's rate limiter, and returns its current address. It returns false if the member has left or asked for a
// pause meanwhile.
func (r *Registry) await(ctx context.Context, to worker.Member, wait time.Duration) (_ worker.Member, ok bool) {
	if wait == 0 {
		return to, true
	}
	l := to.Lease.(*lease)
	if ctxtime.Sleep(ctx, wait) {
		r.update(to.Pool, func(p *pool, now time.Time) { // the member has room for another request
			to.Address = l.member.address
			ok = p.find(to.ID) == l.member && l.member.weight(now) > 0
			p.wake()
		})
	}
	if !ok {
		r.Release(to)
	}
	return to, ok
}

// Release implements worker.Balancer.
func (r *Registry) Release(to worker.Member) {
	r.update(to.Pool, func(_ *pool, now time.Time) { to.Lease.(*lease).release(adaptive.Sample{}, now) })
}
