package pool

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// maxSlotWait is how long a job's attempt waits for a slot that was free when the queue issued its permit.
const maxSlotWait = time.Second

// Reserve implements placement.Pools. It does not publish the pool's capacity, which counts a taken slot like a free one.
func (r *Registry) Reserve(call *placement.Call, overtakes bool) (_ placement.Reservation, recheck time.Duration) {
	share := r.cfg.Share(call.Pool)
	r.mu.Lock()
	defer r.mu.Unlock()
	e, now := r.pools[call.Pool], time.Now()
	if e == nil {
		return nil, maxRecheck
	}
	r.learnModels(&e.pool, call.Model, nil, now)
	want, c := choiceOf(call), e.conditions(share, now)
	o := e.options(want, overtakes, &c)
	o.mayHold = !overtakes
	if l := e.take(r, want, &o, &c); l != nil {
		return l, 0
	}
	e.blocked = true
	call.Outage = outageOf(o.candidates)
	if call.Hold = o.hold; o.hold > 0 {
		return nil, 0
	}
	e.noteBlocked(call, o.candidates, now)
	if !overtakes && e.othersMayPass(call, o.candidates, &c) {
		call.Hold = o.recheck
		return nil, 0
	}
	return nil, o.recheck
}

// othersMayPass reports whether the calls behind a waiting call might start before it.
func (p *pool) othersMayPass(call *placement.Call, candidates []*member, c *conditions) bool {
	return p.leavesRoom(call, candidates, c) || p.waitsForSubject(call, c.now) || p.sticky && p.hasRoomBeside(candidates, c)
}

// CanStart implements placement.Pools.
func (r *Registry) CanStart(call *placement.Call) bool {
	share := r.cfg.Share(call.Pool)
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.pools[call.Pool]
	return e != nil && len(e.options(choiceOf(call), false, new(e.conditions(share, time.Now()))).ready) > 0
}

func choiceOf(call *placement.Call) worker.Choice {
	return worker.Choice{Pool: call.Pool, Avoid: call.Avoid, Suspect: call.Suspect, Affinity: call.Affinity, Call: call}
}

// Pick implements worker.Pools.
func (r *Registry) Pick(ctx context.Context, want worker.Choice) (worker.Member, bool) {
	l, _ := want.Call.TakeReservation().(*lease)
	if l == nil {
		l = r.awaitSlot(ctx, want)
	}
	if l == nil {
		return worker.Member{}, false
	}
	return r.awaitSend(ctx, l)
}

// waiter is a request that has a permit, and waits for a slot: a pool job, or a call that a member has turned away.
type waiter struct {
	registry *Registry
	want     worker.Choice
	decided  chan *lease // capacity 1; nil means that no member will have a slot soon
}

// awaitSlot returns a slot, or nil if there is none in time.
func (r *Registry) awaitSlot(ctx context.Context, want worker.Choice) *lease {
	w := &waiter{r, want, make(chan *lease, 1)}
	r.update(want.Pool, func(p *pool, _ time.Time) { p.waiting = append(p.waiting, w) })
	var timeout <-chan time.Time
	if want.Tried == nil && len(w.decided) == 0 {
		timeout = time.After(maxSlotWait)
	}
	select {
	case l := <-w.decided:
		return l
	case <-timeout:
	case <-ctx.Done():
	}
	r.update(want.Pool, func(p *pool, _ time.Time) {
		p.waiting = slices.DeleteFunc(p.waiting, func(other *waiter) bool { return other == w })
	})
	if len(w.decided) > 0 {
		return <-w.decided
	}
	return nil
}

// serveWaiting gives the free slots to the requests that wait, before the queue learns of them.
func (p *pool) serveWaiting(share targets.PoolShare, now time.Time) {
	if len(p.waiting) == 0 {
		return
	}
	all := p.conditions(share, now)
	p.waiting = slices.DeleteFunc(p.waiting, func(w *waiter) bool {
		c := all
		o := p.options(w.want, false, &c)
		l := p.take(w.registry, w.want, &o, &c)
		lacksSlot := l == nil && o.awaitsSlot
		mayWait := c.bounded || w.want.Tried != nil
		if lacksSlot && mayWait {
			return false
		}
		w.decided <- l
		return true
	})
}

// awaitSend waits for the rate limiter of a lease's member, and returns the member's current address. It returns false if the member
// has left or asked for a pause meanwhile.
func (r *Registry) awaitSend(ctx context.Context, l *lease) (to worker.Member, ok bool) {
	wait := time.Until(l.sendAt)
	if wait <= 0 || ctxtime.Sleep(ctx, wait) {
		r.update(l.want.Pool, func(p *pool, now time.Time) {
			m := l.member
			to = worker.Member{Pool: l.want.Pool, ID: m.id, Address: m.address, IP: m.backend.Address, Server: m.backend.Server, Lease: l}
			l.backend, l.account = m.backend, m.account
			ok = p.find(m.id) == m && m.weight(now) > 0
		})
	}
	if !ok {
		l.Cancel()
	}
	return to, ok
}
