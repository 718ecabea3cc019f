package queue

import (
	"cmp"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hostlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// target holds the rate limiter and the tenant queues of one target.
type target struct {
	q    *Queue
	name string // scheme://host[:port]
	host string
	// metered mirrors settings.Metering.Enabled, so that a job can be priced without the lock. It changes only under mu.
	metered atomic.Bool
	// adaptive mirrors settings.Adaptive in the same way.
	adaptive atomic.Bool
	// delivery holds the rules for the target's work. It also changes only under mu.
	delivery atomic.Pointer[delivery.Rules]

	// mu guards the fields below and the target's tenant queues and Places. It ensures that each job is dispatched once, and
	// that the limits are checked and charged atomically.
	mu           sync.Mutex
	pace         *pace.Target[*tenantQueue]
	settings     pace.Settings           // the settings that pace uses
	sender       *hostlimit.Sender       // nil until the host has limits of its own
	paused       bool                    // no job may start
	tenantQueues map[uint64]*tenantQueue // each tenant's oldest queue, by job.QueueName.Owner
	present      map[job.ID]*Place
	suspended    map[job.ID]bool
	grown        bool // the maps were large and must be replaced when idle, because Go maps never shrink
	backlog      int  // unfinished jobs
	direct       int  // unfinished jobs that are direct attempts
	expected     int  // reservations that expect to start immediately
	active       int  // flows with unfinished jobs
	// batchLines and batchFlows are the parts of backlog and active that belong to batches.
	batchLines, batchFlows int

	delayed      []delayedSend // jobs that have a permit and wait to send
	delayedSince time.Time     // when delayed last became non-empty, or permits were last postponed for it

	pass  uint64      // counts the calls of schedule
	timer *time.Timer // nil until it is needed
	armed bool        // the timer will fire at due
	due   time.Time

	hungCheckAt time.Time // see checkHung

	attempts  attemptTimes
	outOfTime bool // see isOutOfTime

	loggedHeldJobs bool

	refills []*tenantQueue // tenant queues to refill from the store
	reading bool           // a reader is running

	unpriced []*tenantQueue // tenant queues with jobs to price; a pricer is running unless the list is empty

	users  userLimits
	shares userShares
	holds  holds
	outage outage
	plain  *plainCalls  // nil until the first
	cache  *serverCache // nil until a single server has had a call with a prompt

	idleSince time.Time // when the target became idle
	dropped   bool      // the target was removed from Queue.targets
}

// addBacklog adds n to the backlog of a tenant queue and updates all totals.
func (t *target) addBacklog(l *tenantQueue, n int32) {
	c := &t.q.counts
	oldActive, oldBacklog := t.active, t.backlog
	before := l.flowBacklog()
	if before == 0 {
		t.active++
	}
	l.backlog += n
	if before+int(n) == 0 {
		t.active--
	}
	t.backlog += int(n)
	if l.tenant.Name().HoldsBatchLines() {
		t.batchLines, t.batchFlows = t.batchLines+int(n), t.batchFlows+t.active-oldActive
	}
	c.backlog.Add(int64(n))
	t.q.tenants.add(l.countedAs(), int(n))
	if d := t.active - oldActive; d != 0 {
		c.tenantQueues.Add(int64(d))
	}
	switch {
	case oldBacklog == 0 && t.backlog > 0:
		c.targets.Add(1)
		t.outage.Wake(time.Now)
		if t.settings.HoldWhileDown > 0 {
			t.pace.Budget().Wake(time.Now())
		}
	case oldBacklog > 0 && t.backlog == 0:
		c.targets.Add(-1)
	}
}

// track adds a Place to the target's index of jobs in memory.
func (t *target) track(p *Place) {
	t.present[p.id] = p
	p.tenantQueue.tracked++
	t.grown = t.grown || len(t.present) > 64
}

// ready marks a tenant queue as having work in the fair queue.
func (t *target) ready(l *tenantQueue) { t.pace.Add(l.flow()) }

// isIdle reports whether the target has no jobs and no per-tenant state that must be kept.
func (t *target) isIdle() bool {
	hasJobs := t.backlog != 0 || len(t.present)+len(t.suspended) > 0
	refilling := t.reading || len(t.refills) > 0
	return !hasJobs && !refilling && t.pace.Resting()
}

// shrink frees the memory of an idle target. It keeps the rate limiter and the limits learned from responses.
func (t *target) shrink() {
	if t.grown {
		t.tenantQueues, t.present, t.grown = map[uint64]*tenantQueue{}, map[job.ID]*Place{}, false
	}
	clear(t.tenantQueues)
	t.holds, t.shares = holds{}, userShares{}
	t.disarm()
	t.idleSince = time.Now()
}

// schedule starts every job that may start now, and arms the timer if more can start later.
func (t *target) schedule(now time.Time) {
	t.flushDelayed(now)
	r := t.q.run.Load()
	if r == nil || t.paused {
		t.pace.Waits.Record(t.stopReason(), now)
		return
	}
	if t.outage.active.Load() {
		t.checkOutage(now)
	}
	t.checkHolds(now)
	t.checkBlocked(now)
	t.pass++
	for {
		f, wait := t.pace.Next(now)
		t.pruneQueues(now)
		if t.offerPlain(f, now) {
			continue
		}
		if f == nil {
			if wait.For > 0 {
				t.arm(now, wait.For)
			}
			if wait.Reason == pace.WaitConcurrency && t.q.cfg.Line == job.Deliveries && t.active > 1 {
				t.checkHung(now)
			}
			t.logHeldJobs()
			return
		}
		switch l := t.choose(f.Lane, now); {
		case l == nil: // withdrawn, or not read yet
			t.pace.Skip(now)
		case !t.metered.Load():
			ticket, ok := t.takeTicket(l, now)
			if !ok {
				return
			}
			t.dispatch(r, l, t.pace.Start(1, f.Lane.hasMore(l), now), ticket, now)
		case !t.dispatchMetered(r, f, l, now):
			return
		}
	}
}

// dispatch issues a permit to the first job in a tenant queue. slot may have been started for a sibling of the queue's flow.
func (t *target) dispatch(
	r *run, l *tenantQueue, slot pace.Slot[*tenantQueue], ticket *hostlimit.Ticket, now time.Time,
) {
	p := l.next()
	p.ticket = ticket
	ticket.SetCost(slot.Cost(), now)
	l.remove(p)
	l.countPass()
	p.heldTicks = uint16(min(p.prompt.HeldFor(now)/holdTick, math.MaxUint16))
	slot = t.pace.Lend(slot, l.flow(), now)
	t.q.counts.started()
	t.q.counts.metrics.wait.Observe(p.waited(now).Seconds())
	t.chargeUser(p, now)
	t.launch(r, &Turn{Entry: l.entry(p), Held: p.takeSnapshot(), place: p, slot: slot})
	t.maybeRefill(l)
}

// launch hands a job that holds a slot to a worker goroutine, or to its Guest.
func (t *target) launch(r *run, turn *Turn) {
	p := turn.place
	p.state, p.turn, p.retry = running, turn, true
	turn.load, turn.placement = t.load(p.tenantQueue), p.placement()
	turn.beyondLimit = !t.hungCheckAt.IsZero() && t.pace.Budget().FreeSlots() < 0
	turn.cacheUse = t.useCache(r, p)
	if turn.isTimed() {
		t.attempts.start(turn.slot.Started())
	}
	if p.plain != nil {
		t.startPlain(p, turn.slot.Started())
		t.startPings(r)
	}
	if p.direct {
		turn.load.Rate = 0 // the configured rate limit does not apply to direct attempts
	}
	t.q.working.Add(1)
	if p.permits != nil {
		p.permits <- turn
		return
	}
	t.q.workers.start(task{t, r, turn})
}

// waited returns how long the job has waited for its permit. For a job loaded from disk, it measures from the job's creation.
func (p *Place) waited(now time.Time) time.Duration {
	if p.since == 0 {
		return max(now.Sub(p.id.Time()), 0) // the ID of a migrated job is random
	}
	return now.Sub(p.tenantQueue.target.q.epoch) - p.since
}

// pruneQueues drops tenant queues whose history no longer affects fair queueing. It drops up to two per call, which keeps up
// with new ones, or all of them if no job is waiting.
func (t *target) pruneQueues(now time.Time) {
	for n := 0; n < 2 || t.pace.Len() == 0; n++ {
		f := t.pace.Forget(now)
		if f == nil {
			return
		}
		t.prune(f.Lane)
	}
}

// load returns the load for a tenant queue. l is nil for a tenant without jobs.
func (t *target) load(l *tenantQueue) Load {
	c := &t.q.counts
	load := Load{
		Total: c.backlog.Load(), Waiting: c.waiting.Load(), Rate: t.pace.Budget().Rate(),
		ActiveLanes: t.active, TargetBacklog: t.backlog, BatchLanes: t.batchFlows, BatchBacklog: t.batchLines,
	}
	load.MaxBacklog, load.MaxBacklogUntil = t.maxBacklog(time.Now())
	if l != nil {
		load.LaneBacklog = l.flowBacklog()
	}
	return load
}

// configure reloads the target's settings. It reads them under the lock, so that the later of two concurrent changes wins.
func (t *target) configure(renew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s, paused := t.q.settingsOf(t.name, t.host), t.q.paused(t.host)
	t.pace.Configure(s)
	if renew || s.Whole() != t.settings.Whole() {
		t.pace.ClearSlowDowns()
	}
	t.settings, t.paused, t.outage.Default = s, paused, t.q.defaultHold(t.host)
	t.followHostLimit()
	t.outageChanged(time.Now())
	t.metered.Store(s.Metering.Enabled())
	t.adaptive.Store(s.Adaptive)
	t.reloadUsers(time.Now())
	t.reloadDelivery(time.Now())
	if paused {
		t.outage.silentSince = cmp.Or(t.outage.silentSince, time.Now())
		t.disarm()
	}
	t.schedule(time.Now())
}
