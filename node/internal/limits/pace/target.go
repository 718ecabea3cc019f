package pace

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/patience"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Target decides when a target gets its next dispatch and which flow gets it. It combines a Budget with a fair queue. A flow
// whose attempts fail is throttled, and the other flows proceed as if it had no work.
//
// The caller announces work with Add, asks for the next flow with Next, and brackets each dispatch with Start and Done. After
// Next returns nil, nothing changes until the returned wait has passed or Add or Done is called. A Target is not safe for
// concurrent use.
type Target[T any] struct {
	// Waits records what delays all flows. The caller adds the reasons for which it does not call Next.
	Waits waitreason.Log

	budget  Budget
	share   Share[T]
	timers  timerHeap[T]
	latency movingAverage
	done    int       // dispatches that have ended
	meter   *meter[T] // nil if the target never had Settings.Metering

	scarceUntil int // the value of done until which slots count as scarce
	slotless    int // dispatches in flight that the budget does not count
	extra       extraSlot
	jobs        jobState

	known        knownTenants
	patience     patience.Estimate // of the newcomers
	firstLatency movingAverage     // of their dispatches
}

// Slot is the concurrency slot of one dispatch in flight.
type Slot[T any] struct {
	flow    *Flow[T]
	started time.Time
	cost    float64    // the relative cost passed to Start
	charged float64    // the estimate charged to the flow at Start; Done corrects it
	charge  *charge[T] // nil unless the dispatch is metered
	trial   *trial     // nil unless the concurrency limit is adaptive

	first   bool // the flow was a newcomer
	extra   bool // the dispatch has the extra slot
	backlog bool // the flow had more work
}

// Started returns when the dispatch began. It is zero for a direct attempt.
func (s Slot[T]) Started() time.Time { return s.started }

// NewTarget returns a Target with the given settings and no history.
func NewTarget[T any](s Settings) *Target[T] {
	t := &Target[T]{}
	t.Configure(s)
	return t
}

// Configure applies new settings. It keeps the learned limits, the waiting flows and the dispatches in flight.
func (t *Target[T]) Configure(s Settings) {
	before := *t.metering()
	t.budget.Configure(s)
	t.configureMeter(before)
	t.backendsChanged()
	t.releaseHeld()
}

// Budget returns the target's rate and concurrency limiter. The caller may use it to account for direct attempts and for sent
// requests, and must otherwise only read it.
func (t *Target[T]) Budget() *Budget { return &t.budget }

// Add marks a flow as having work. It does nothing if the flow is already marked.
func (t *Target[T]) Add(f *Flow[T]) {
	if f.delayed || f.parked() {
		return
	}
	t.timers.remove(f)
	t.share.Add(f)
}

// Next returns the flow that may start a dispatch now. If there is none, it returns nil and how long to wait before calling
// again. A Wait.For of 0 then means to wait for the next Add or Done. Next takes logarithmic time in the number of flows, for
// each flow that was throttled or released since the last call.
func (t *Target[T]) Next(now time.Time) (*Flow[T], Wait) {
	t.share.promoted, t.share.cutoff = false, t.newcomerCutoff(now)
	t.fireTimers(now)
	t.releaseJobs(now)
	for f := t.share.Next(); f != nil; f = t.share.Next() {
		wait, ok := t.budget.Wait(now)
		extraIn, hasExtra := t.extra.wait(t.budget.inFlight, now)
		t.extra.offered = !ok && hasExtra && extraIn == 0 && !f.Slotless
		if !ok {
			wait = t.budget.starts.Wait(t.budget.usableRate(), now)
			if !t.extra.offered {
				f = t.share.promoteSlotless()
			}
		}
		if f == nil {
			t.recordWait(waitreason.Concurrency, now)
			t.noteSlotWait()
			return nil, Wait{extraIn, WaitConcurrency}
		}
		if wait > 0 {
			t.recordWait(waitreason.Rate, now)
			return nil, Wait{wait, WaitRate}
		}
		switch delay := f.wait(now); {
		case delay.For > 0:
			f.Waits.Record(f.ownReason(), now)
			t.delay(f, now.Add(delay.For))
		case t.slotlessFull(f):
			f.Waits.Record(waitreason.Concurrency, now)
			t.delay(f, now.Add(slotlessRecheck))
		case t.backgroundFull(f), t.extra.offered && f.hasAbandoned():
			f.Waits.Record(waitreason.Concurrency, now)
			t.holdForSlot(f, now.Add(time.Hour))
		case t.jobsFull(f, now):
			t.holdJobs(f, now)
		default:
			return f, Wait{}
		}
	}
	t.recordWait(waitreason.None, now)
	wait := t.nextTimer(now)
	if t.jobs.held > 0 { // their own timers are an hour away
		if jobs := t.jobWait(now); jobs.For > 0 && jobs.For < wait.For {
			wait = jobs
		}
	}
	return nil, wait
}

// delay takes f from the top of the fair queue until the given time.
func (t *Target[T]) delay(f *Flow[T], until time.Time) {
	t.share.pop(f)
	f.delayed = true
	t.timers.schedule(f, until)
	t.leaveKey(f)
}

// nextTimer returns the time until the first throttled flow wakes.
func (t *Target[T]) nextTimer(now time.Time) Wait {
	if len(t.timers) == 0 {
		return Wait{}
	}
	f := t.timers[0]
	w := Wait{For: f.wakeAt.Sub(now)}
	if f.delayed {
		w.Reason = f.wait(now).Reason
	}
	return w
}

// fireTimers wakes the flows that are due. A flow with work rejoins the fair queue, and a flow without work has its throttle
// reset.
func (t *Target[T]) fireTimers(now time.Time) {
	for len(t.timers) > 0 && !t.timers[0].wakeAt.After(now) {
		f := t.timers[0]
		if f.parked() {
			t.unpark(f)
			continue
		}
		hasWork := f.delayed
		t.timers.remove(f)
		if hasWork {
			f.Waits.Record(waitreason.None, now)
			t.share.Add(f)
			t.backendsChanged() // the fair queue decides who gets a backend's next permit, not the order of the timers
			continue
		}
		if f.throttle, f.limits = (flowThrottle{}), nil; f.inFlight == 0 {
			f.latency = 0 // the flow counts as new
		}
		t.share.pushIdle(f)
	}
}

// Start begins a dispatch for the flow that Next just returned. more says whether the flow has more work. cost is the relative
// cost of the dispatch; pass 1 if all are equal.
func (t *Target[T]) Start(cost float64, more bool, now time.Time) Slot[T] {
	return t.start(Slot[T]{cost: cost}, more, more, now)
}

// start is Start for a Slot that has its cost and its charge. stays says whether the flow remains in the fair queue.
func (t *Target[T]) start(s Slot[T], more, stays bool, now time.Time) Slot[T] {
	f := t.share.Next()
	s.flow, s.started, s.extra, s.backlog = f, now, t.extra.offered, more
	t.extra.taken = t.extra.taken || s.extra
	if !f.Slotless {
		s.trial = t.budget.startTrial(f.Background, s.demand(), now)
	}
	estimate := time.Duration(cmp.Or(f.latency, t.latency))
	s.first = f.newcomer != nil
	if s.first {
		estimate = time.Duration(cmp.Or(t.firstLatency, t.latency))
	}
	s.charged = s.cost * t.usage(s.charge, t.chargedTime(s, estimate))
	if s.first {
		t.share.serveNewcomer(f, s.charged, stays)
	} else {
		t.share.Serve(s.charged, f.weight(), stays)
	}
	if t.suggestsTenantStays(s) {
		t.admitNewcomers(s, now)
	}
	t.countDispatch(f, s.first && more, now)
	f.Waits.Record(waitreason.None, now)
	t.budget.Take(now)
	t.countSlotless(s, 1)
	t.countJob(f, 1, now)
	t.beginFlow(f, now)
	f.throttle.take(now)
	f.inFlight++
	t.reschedule(f, now)
	return s
}

// Room returns the number of dispatches that an idle flow could start now. It returns 0 if any flow is waiting or f is
// throttled.
func (t *Target[T]) Room(f *Flow[T], now time.Time) int {
	t.extra.offered = false
	t.fireTimers(now)
	full := f.full() || t.backgroundFull(f) || t.slotlessFull(f)
	mustWait := f.delayed || t.share.Len() > 0 || f.throttle.slowed(now)
	if mustWait || full || t.meterIsBusy(now) {
		return 0
	}
	return min(t.budget.Room(now), t.jobRoom(f, now))
}

// StartAtOnce starts a dispatch for a flow that has just received work. It returns false and changes nothing if the flow must
// wait.
func (t *Target[T]) StartAtOnce(f *Flow[T], cost float64, now time.Time) (Slot[T], bool) {
	if t.Room(f, now) == 0 {
		return Slot[T]{}, false
	}
	t.Add(f)
	return t.Start(cost, false, now), true
}

// Skip removes the flow that Next just returned from the fair queue without a dispatch, because the flow has run out of work.
func (t *Target[T]) Skip(now time.Time) {
	f := t.share.Next()
	if f.newcomer != nil {
		t.share.pop(f)
	} else {
		t.share.Serve(0, 1, false)
	}
	t.reschedule(f, now)
	t.leaveKey(f)
}

// Done ends a dispatch and updates the limits from its response. Call it once per dispatch. A failure and the Retry-After of a
// rejection throttle only the dispatch's flow. The result is that of Budget.Done.
func (t *Target[T]) Done(s Slot[T], sig Signal, now time.Time) (opened BreakerKind) {
	s.trial.end(&sig, now)
	t.countSlotless(s, -1)
	t.countJob(s.flow, -1, now)
	opened = t.learnHints(s.flow, sig, now)
	f, took := s.flow, max(now.Sub(s.started), 1)
	f.inFlight--
	f.latency.add(took)
	t.latency.add(took)
	if s.first {
		t.firstLatency.add(took)
	}
	t.done++
	if s.charge != nil {
		s.cost = s.charge.cost
		if !s.charge.price.Plain {
			t.meter.otherLatency.add(took)
		}
	}
	extra := s.cost*t.usage(s.charge, t.chargedTime(s, took)) - s.charged
	t.endSlot(s, extra)
	if t.chargesTime(s.charge) {
		t.applyCorrection(s, extra)
	}
	if !s.clientWaits() {
		f.throttle.learn(&sig, t.budget.Rate(), t.budget.settings.RPS, s.started, now)
	}
	t.reschedule(f, now)
	t.releaseHeld()
	return opened
}

// endSlot corrects the cost of a dispatch that has ended, and frees the extra slot if the dispatch had it.
func (t *Target[T]) endSlot(s Slot[T], correction float64) {
	t.share.Charge(s.flow, correction, s.flow.weight())
	if s.first {
		t.share.newcomers.correct(correction, t.share.now)
	}
	t.extra.taken = t.extra.taken && !s.extra
}

// Barred reports whether a started dispatch must not send its request: the concurrency limit has dropped below the number in
// flight, or a Retry-After has paused the flow, or a rejection its API key.
func (t *Target[T]) Barred(s Slot[T], now time.Time) bool {
	lostSlot := !s.flow.Slotless && !s.extra && t.budget.inFlight > t.budget.usableSlots()
	return lostSlot || s.flow.throttle.until.After(now) ||
		s.charge != nil && s.charge.key.Paused(&s.charge.ticket.Demand, now)
}

// Undo is called instead of Done for a dispatch whose request was never sent. The flow's cost is refunded.
func (t *Target[T]) Undo(s Slot[T], now time.Time) {
	if s.charge != nil {
		t.undoCharge(s, now)
	}
	s.trial.end(&Signal{}, now)
	t.countSlotless(s, -1)
	t.countJob(s.flow, -1, now)
	t.budget.Done(Signal{}, now)
	s.flow.inFlight--
	s.flow.throttle.undo()
	t.endSlot(s, -s.charged)
	t.reschedule(s.flow, now)
	t.releaseHeld()
}

// usage returns the cost of a dispatch in units of the rate limit. With ByUse, a dispatch that holds its concurrency slot for
// long costs proportionally more than 1. c may be nil.
func (t *Target[T]) usage(c *charge[T], took time.Duration) float64 {
	if t.chargesTime(c) {
		return t.timeCost(took)
	}
	if t.budget.settings.Fairness != ByUse {
		return 1
	}
	return max(1, took.Seconds()*t.budget.Rate()/float64(t.budget.MaxConcurrent()))
}

// reschedule moves a flow that is not in the fair queue to the timer heap if it is throttled, and to the idle list otherwise.
func (t *Target[T]) reschedule(f *Flow[T], now time.Time) {
	switch {
	case f.waiting, f.parked():
	case f.delayed:
		t.timers.schedule(f, now.Add(f.wait(now).For))
	case f.throttle.slowed(now), f.limits != nil:
		t.share.removeIdle(f)
		idle := t.budget.settings.idle(cmp.Or(f.OwnRate(), t.budget.Rate()))
		t.timers.schedule(f, ratemath.Later(f.throttle.until, now.Add(idle)))
	default:
		t.timers.remove(f)
		t.share.removeIdle(f)
		t.share.pushIdle(f)
	}
}

// Forget returns a flow that the caller can drop: it has no work, nothing in flight and no history that affects scheduling. It
// returns nil if there is none. Calling Forget twice after each Next and Done keeps such flows from accumulating.
func (t *Target[T]) Forget(now time.Time) *Flow[T] {
	t.fireTimers(now)
	for f := t.share.Forget(); f != nil; f = t.share.Forget() {
		if f.inFlight == 0 {
			return f
		}
	}
	return nil
}

// Holds reports whether the Target still needs f, because f has work, a dispatch in flight or history that affects scheduling.
// The caller must not drop such a flow.
func (t *Target[T]) Holds(f *Flow[T]) bool {
	return f.waiting || f.parked() || f.timerIndex > 0 || f.inFlight > 0 || t.share.isIdle(f)
}

// Resting reports whether the Target is idle: it has no dispatch in flight and holds no flow.
func (t *Target[T]) Resting() bool {
	return t.budget.inFlight == 0 && t.share.Len() == 0 && len(t.timers) == 0 && t.share.idleHead == nil
}

// Len returns the number of flows in the fair queue. Flows that are waiting out a throttle are not counted.
func (t *Target[T]) Len() int { return t.share.Len() }

// ClearSlowDowns resets the reduced rates and Retry-After pauses of the flows, and the debt of the cost budget.
func (t *Target[T]) ClearSlowDowns() {
	t.resetMeter()
	for _, w := range t.share.waiting {
		w.flow.throttle = flowThrottle{ceiling: w.flow.throttle.ceiling}
	}
	for len(t.timers) > 0 {
		f := t.timers[0]
		f.throttle, f.wakeAt = flowThrottle{ceiling: f.throttle.ceiling}, time.Time{}
		t.fireTimers(f.wakeAt)
	}
}
