package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Place is a job's reservation in the queue, and tracks the job for as long as it is in memory. The holder must end the
// reservation with Push or Cancel; any later call does nothing. The target's lock guards all fields.
type Place struct {
	tenantQueue *tenantQueue
	id          job.ID
	order       job.Order         // 0 while it is not known
	cached      *job.Snapshot     // cached snapshot; nil if the job must be read from the store
	price       *pace.Price       // nil until the job is priced, which only a metered target does
	prompt      *promptcache.Call // set with price for a call that is scheduled by its prompt
	plain       *plainCall        // set with price for the plain call of a waiting client
	earlier     *plainCall        // of a Guest's previous attempt, until plain is set
	since       time.Duration     // when the job began to wait, relative to the queue's epoch; 0 if unknown
	// sibling links the two Places of a job that is reserved again while its previous permit is still running. Each points to
	// the other. It is nil otherwise.
	sibling *Place
	permits chan<- *Turn // those of a Guest; nil for a job
	turn    *Turn        // set while the job holds a slot
	// ticket is nil unless the job holds a slot, and its host has limits of its own.
	ticket *hostlimit.Ticket
	state  placeState
	// retry marks a job that has had a permit, or whose client has come back for it. It must not change in the window.
	retry bool
	// resumed marks a retry, which is already counted in the backlog.
	resumed bool
	// direct marks a direct attempt, which already holds a slot and never waits.
	direct bool
	// reroutable marks a direct attempt whose job goes to another region if the target rejects it.
	reroutable bool
	// expectsStart marks a job that is being stored with its first attempt already started.
	expectsStart bool
	// exempt marks a call that max_concurrent_per_tenant must not delay. It must not change in the window.
	exempt bool
	// heldTicks is how long a running call has waited for the prompt cache, in units of holdTick.
	heldTicks uint16
}

type placeState uint8

const (
	reserved  placeState = iota // about to be stored or requeued
	parked                      // pushed, but the job's previous Runner has not returned
	waiting                     // in the tenant queue's window
	running                     // holds a permit
	withdrawn                   // removed by Withdraw, whose caller will finish the job
	suspended                   // waits outside the window; see SetSuspended, prompt_holds.go and outage.go
	ordering                    // waits in the tree of plain calls; see plain_calls.go
	untracked                   // no longer in memory
)

// Reserve counts a job that is about to be stored, so that the backlogs of its tenant queue and target include it immediately.
// The queue must not hold another job with the same ID, except one whose Runner is about to return.
func (q *Queue) Reserve(l job.Lane, id job.ID) *Place {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	ln := t.queueFor(l.Tenant)
	t.addBacklog(ln, +1)
	return t.reserve(ln, id)
}

// Join is like Reserve, and also returns the load including the new job. Both happen atomically, so each of several concurrent
// callers sees the jobs reserved before its own.
func (q *Queue) Join(l job.Lane, id job.ID) (*Place, Load) {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	ln := t.queueFor(l.Tenant)
	t.addBacklog(ln, +1)
	return t.reserve(ln, id), t.load(ln)
}

// Resume reserves a position for a job whose retry is due. The job is already counted in the backlog.
func (q *Queue) Resume(l job.Lane, id job.ID) *Place {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	p := t.reserve(t.queueFor(l.Tenant), id)
	p.resumed, p.retry = true, true
	return p
}

func (t *target) reserve(ln *tenantQueue, id job.ID) *Place {
	p := &Place{tenantQueue: ln, id: id}
	if old := t.present[id]; old != nil && old.state == running {
		p.sibling, old.sibling = old, p
	}
	t.track(p)
	t.q.counts.enqueued()
	return p
}

// Push enqueues the job, which must now be in the store as entry e. held is the job's snapshot, or nil. The queue caches the
// snapshot for the Runner if Config.HeldBytes allows.
func (p *Place) Push(e job.Entry, held *job.Snapshot) {
	p.tenantQueue.joinUserShare(p.id, held)
	p.quote(held)
	t := p.tenantQueue.target
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.state != reserved {
		return
	}
	now := time.Now()
	if p.expectsStart || p.direct {
		t.fallBackToQueue(p)
	}
	p.order, p.since = e.Order, now.Sub(t.q.epoch)
	t.q.tenants.recordJob(p.tenantQueue.countedAs(), p.id, held)
	p.cacheSnapshot(held)
	p.exempt = held != nil && t.exempts(held.Job)
	if p.sibling != nil {
		p.state = parked
		return
	}
	t.enqueue(p)
	t.schedule(now)
}

// Cancel drops the reservation, because the job was not stored or does not need to run.
func (p *Place) Cancel() {
	ln, t := p.tenantQueue, p.tenantQueue.target
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.state != reserved {
		return
	}
	t.clearExpected(p)
	t.untrack(p)
	ln.markRemoved(p.id)
	if p.direct {
		t.cancelDirect(p)
		t.q.counts.done()
		t.schedule(time.Now())
	} else {
		t.q.counts.removed()
	}
	if !p.resumed {
		t.addBacklog(ln, -1)
	}
	t.prune(ln)
}

// Restore adds an entry that the previous process left queued. Call it before Run, once per entry, and in order within each
// tenant queue.
func (q *Queue) Restore(e job.Entry) {
	t := q.lock(e.Lane.Target)
	ln := t.queueFor(e.Lane.Tenant)
	t.addBacklog(ln, +1)
	q.counts.enqueued()
	if ln.more || len(ln.window) >= q.cfg.Window {
		ln.more, ln.onDisk = true, ln.onDisk.with(e.Order)
	} else {
		t.loadEntry(ln, e)
	}
	t.mu.Unlock()
	ln.joinUserShare(e.ID, nil)
}

// RestoreWaiting adds a job to the backlog count that the previous process scheduled for a retry.
func (q *Queue) RestoreWaiting(l job.Lane, id job.ID) {
	t := q.lock(l.Target)
	defer t.mu.Unlock()
	ln := t.queueFor(l.Tenant)
	t.addBacklog(ln, +1)
	q.tenants.recordJob(ln.countedAs(), id, nil)
}

// enqueue puts a pushed job into its tenant queue's window. If the window is full or earlier jobs are still on disk, the job
// stays only on disk.
func (t *target) enqueue(p *Place) {
	ln := p.tenantQueue
	if p.state == suspended {
		t.leaveOutage(p)
	}
	if p.order > ln.high && p.permits == nil {
		full := ln.windowLen() >= t.q.cfg.Window && !ln.holdsCalls
		if ln.more || full {
			ln.more, ln.dirty, ln.onDisk = true, true, ln.onDisk.with(p.order)
			ln.markRequeued(p.id, p.order)
			t.untrack(p)
			return
		}
		ln.high = p.order
	}
	if t.suspended[p.id] {
		p.state = suspended
		return
	}
	if p.plain != nil {
		t.enterTree(p)
	} else {
		t.enterWindow(p)
	}
}

// enterWindow makes a job wait in its window, and its flow in the fair queue.
func (t *target) enterWindow(p *Place) {
	ln := p.tenantQueue
	ln.insert(p)
	if p.plain != nil && !p.plain.Unsafe {
		ln.promoted = p
	}
	if ln.next() == p {
		t.pace.FirstJobChanged(ln.flow(), p.price)
	}
	t.ready(ln)
}

// loadEntry adds an entry that was only on disk to the window.
func (t *target) loadEntry(ln *tenantQueue, e job.Entry) {
	p := &Place{tenantQueue: ln, id: e.ID, order: e.Order}
	t.q.tenants.recordJob(ln.countedAs(), e.ID, nil)
	t.track(p)
	ln.high = e.Order
	if t.suspended[p.id] {
		p.state = suspended
		return
	}
	ln.insert(p)
	t.ready(ln)
}

// untrack removes a Place from memory. If the job has a sibling Place, the sibling stays in the index.
func (t *target) untrack(p *Place) {
	p.state = untracked
	p.takeSnapshot()
	p.tenantQueue.tracked--
	next := p.sibling
	if t.present[p.id] == p {
		delete(t.present, p.id)
		if next != nil {
			t.present[p.id] = next
		}
	}
	if next != nil {
		p.sibling, next.sibling = nil, nil
	}
}

// cacheSnapshot keeps the job's snapshot in memory if Config.HeldBytes allows.
func (p *Place) cacheSnapshot(s *job.Snapshot) {
	if s == nil {
		return
	}
	q, n := p.tenantQueue.target.q, size(s)
	if q.cachedBytes.Add(n) > q.cfg.HeldBytes {
		q.cachedBytes.Add(-n)
		return
	}
	p.cached = s
}

// takeSnapshot removes the cached snapshot and returns it, or nil if there is none.
func (p *Place) takeSnapshot() *job.Snapshot {
	s := p.cached
	if s != nil {
		p.tenantQueue.target.q.cachedBytes.Add(-size(s))
		p.cached = nil
	}
	return s
}

// size estimates the memory of a snapshot in bytes.
func size(s *job.Snapshot) int64 {
	const fixed = 512 // the structs and the short strings
	r := &s.Job.Request
	n := fixed + len(r.URL) + len(r.Body) + len(r.WebhookURL)
	for i := range r.Headers {
		n += len(r.Headers[i].Name) + len(r.Headers[i].Value)
	}
	for _, h := range r.WebhookHeaders {
		n += len(h.Name) + len(h.Value)
	}
	if s.State.Result != nil {
		n += len(s.State.Result.Body)
	}
	return int64(n)
}
