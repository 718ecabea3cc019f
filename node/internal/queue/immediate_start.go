package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Expect reports whether a job that is about to be stored is likely to start immediately, so that the caller can store it with
// its first attempt already started. Expect reserves no capacity, because the rate limit counts from the actual start. It does
// limit the number of such jobs to the permits that are available now.
func (p *Place) Expect() bool {
	t := p.tenantQueue.target
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.expectsStart || !p.first() {
		return p.expectsStart
	}
	if rules := t.delivery.Load(); rules.HasMaxRetries && rules.MaxRetries == 0 { // a crash would use up the unsent job's only attempt
		return false
	}
	if limiter := t.sender.Limiter(); limiter != nil && !limiter.HasRoom(time.Now()) {
		return false
	}
	if t.q.run.Load() != nil && t.pace.Room(p.tenantQueue.flow(), time.Now()) > t.expected {
		p.expectsStart = true
		t.expected++
	}
	return p.expectsStart
}

// first reports whether a reserved job may skip the window: its tenant queue has nothing on disk, its previous attempt has
// returned, and its target is not paused.
func (p *Place) first() bool {
	t := p.tenantQueue.target
	if t.paused || p.tenantQueue.stopped() {
		return false
	}
	nothingAhead := p.sibling == nil && !p.tenantQueue.more
	return p.state == reserved && nothingAhead
}

// Start runs the job immediately. The job must now be in the store as entry e. Start returns false if the job has to wait, and
// the reservation then remains open. r runs the job if the reservation came from Direct; otherwise the queue's own Runner does.
func (p *Place) Start(e job.Entry, held *job.Snapshot, r Runner) bool {
	p.tenantQueue.joinUserShare(p.id, held)
	p.quote(held)
	t := p.tenantQueue.target
	t.mu.Lock()
	defer t.mu.Unlock()
	run := t.q.run.Load()
	if p.state != reserved || run == nil {
		return false
	}
	p.reroutable = held != nil && held.Job.Reroutable
	now := time.Now()
	slot, ok := t.acquireNow(p, now)
	if !ok {
		return false
	}
	turn := &Turn{Entry: e, Held: held, place: p, slot: slot}
	if p.direct {
		turn.runner = r
	}
	p.ticket.SetCost(slot.Cost(), now)
	t.clearExpected(p)
	p.order = e.Order
	t.q.tenants.recordJob(p.tenantQueue.countedAs(), p.id, held)
	t.launch(run, turn)
	return true
}

// acquireNow takes a slot for a job that has not waited, if one is free. A direct attempt already holds its slot, so acquireNow
// only rechecks that the attempt may be sent and returns the zero Slot.
func (t *target) acquireNow(p *Place, now time.Time) (slot pace.Slot[*tenantQueue], ok bool) {
	if p.direct && t.metered.Load() {
		return t.acquireMeteredDirect(p, now)
	}
	if p.direct {
		return slot, t.directEnabled(now, p.reroutable) && t.pace.Budget().DepartDirect(now)
	}
	if !p.first() {
		return slot, false
	}
	if t.sender.Limiter() != nil && t.pace.Room(p.tenantQueue.flow(), now) == 0 { // it must not use up the target's turn
		return slot, false
	}
	ticket, hostAllows := t.takeTicket(p.tenantQueue, now)
	if !hostAllows {
		return slot, false
	}
	if !t.metered.Load() {
		slot, ok = t.pace.StartAtOnce(p.tenantQueue.flow(), 1, now)
	} else if p.price != nil && t.userAllows(p, now) && t.holdTime(p, now) == 0 && t.hasTurn(p, now) {
		slot, ok = t.pace.StartMeteredAtOnce(p.tenantQueue.flow(), p.price, now)
	}
	if !ok {
		ticket.Cancel(now)
		return slot, false
	}
	p.ticket = ticket
	t.chargeUser(p, now)
	t.q.counts.started()
	t.q.counts.metrics.wait.Observe(0)
	return slot, true
}

// clearExpected undoes the bookkeeping of Expect, once the job has started or is known not to start immediately.
func (t *target) clearExpected(p *Place) {
	if p.expectsStart {
		p.expectsStart = false
		t.expected--
	}
}

// fallBackToQueue turns a job that was to start immediately into a waiting job. The store may have added the job to its tenant
// queue only just now, so a read in progress could have missed it and is invalidated.
func (t *target) fallBackToQueue(p *Place) {
	t.clearExpected(p)
	if p.direct {
		t.cancelDirect(p)
		t.q.counts.waiting.Add(1)
	}
	p.tenantQueue.readInvalid = true
}
