package queue

import (
	"cmp"
	"context"
	"runtime/debug"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Runner runs a job that has received a permit.
type Runner interface {
	// Run is called in its own goroutine. It must call Release as soon as the request to the target has ended, and return once
	// the job's next state is known. ctx has the values of the context passed to Queue.Run but is never cancelled, so a started
	// job always runs to its end.
	//
	// Run must not panic. If it does, the queue frees the slot and stops counting the job, and the next process recovers the
	// job from the store.
	Run(ctx context.Context, t *Turn) Verdict
}

// Verdict is a job's state after its Runner returns.
type Verdict uint8

const (
	// Ended means that the job has left the queue and no longer counts as backlog.
	Ended Verdict = iota
	// Waits means that the job is scheduled for a retry. It still counts as backlog, and Resume requeues it.
	Waits
	// Unsent means that Depart returned false and the job was not sent. The job returns to its previous queue position and gets
	// another permit later.
	Unsent
)

// Turn is a permit to send one job now. It holds one of the target's concurrency slots.
type Turn struct {
	Entry job.Entry
	// Held is the cached snapshot of the job, or nil if the Runner must read the job from the store.
	Held *job.Snapshot

	place     *Place
	placement *placement.Call
	cacheUse  *cacheUse // nil unless the target follows the job's prompt
	slot      pace.Slot[*tenantQueue]
	load      Load
	runner    Runner // set for a direct attempt; nil means the queue's Runner
	tokens    int32  // see CountTokens
	released  bool   // guarded by the target's lock
	abandoned bool   // likewise

	heldWhileDown   bool       // set by Release
	expectedFailure bool       // see hold.Verdict.Expected
	ownFailure      bool       // see ReportOwnFailure
	exempt          bool       // see ExemptIfCall
	beyondLimit     bool       // a delivery has started beside hung ones
	heldWork        *hold.Work // set if MayAttempt has returned false
	path            uint64     // set by MayAttempt
}

// Load returns the load at the time the permit was issued, including this job.
func (t *Turn) Load() Load { return t.load }

// Adaptive reports whether the target's concurrency limit learns from this attempt.
func (t *Turn) Adaptive() bool { return t.slot.Adaptive() || t.place.plain != nil }

// Release frees the concurrency slot and passes the response's rate-limit signal to the limiter. Only the first call has an
// effect.
func (t *Turn) Release(s pace.Signal) {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	target.release(t, s)
}

func (t *target) release(turn *Turn, s pace.Signal) {
	charged := t.settleUser(turn)
	if turn.released {
		if charged { // by a reload after the request had ended
			t.schedule(time.Now())
		}
		return
	}
	now := time.Now()
	t.markReleased(turn, now)
	if turn.isTimed() {
		t.attempts.add(now.Sub(turn.slot.Started()))
	}
	t.q.counts.metrics.countHints(&s)
	if turn.place.tenantQueue.shared() { // one tenant's Retry-After must not pause the others in a shared queue
		s.RetryAfter = pace.RetryAfter{}
	}
	s.Repeated = s.Repeated || turn.expectedFailure
	t.noteResponse(turn, &s, now)
	s, turn.heldWhileDown = t.pace.Budget().Hold(s, now)
	if opened := t.returnSlot(turn, s, now); opened != pace.BreakerClosed {
		t.q.counts.metrics.trips.WithLabelValues(opened.String()).Inc()
	}
	turn.cacheUse.end(now)
	if turn.place.plain != nil {
		t.endPlain(turn, &s, now)
	}
	if p := turn.place.price; p != nil && p.Subject != 0 { // the outcome may have ended its subject's pause
		t.wakeHolds()
	}
	t.q.counts.inFlight.Add(-1)
	t.q.counts.released.Add(1)
	t.schedule(now)
}

func (t *target) markReleased(turn *Turn, now time.Time) {
	turn.released, turn.place.turn = true, nil
	t.attempts.firstAt = time.Time{}
	if t.outage.End(turn.Entry.ID, turn.path, now.Sub(cmp.Or(turn.slot.Started(), now))) {
		t.outageChanged(now)
	}
	if turn.exempt {
		turn.place.tenantQueue.countExempt(-1, 0)
	}
	if turn.abandoned {
		t.pace.CountAbandoned(turn.slot, -1, now)
	}
}

// returnSlot returns a permit's slot to the limiter. It returns the breaker's new state if the attempt opened the breaker.
func (t *target) returnSlot(turn *Turn, s pace.Signal, now time.Time) (opened pace.BreakerKind) {
	if turn.Metered() {
		t.pace.Settle(turn.slot, s, now)
		turn.place.ticket.SetCost(turn.slot.Cost(), now)
	}
	turn.place.ticket.Done(now)
	if turn.place.direct {
		return t.pace.DoneDirect(turn.place.tenantQueue.flow(), s, now)
	}
	return t.pace.Done(turn.slot, s, now)
}

// runPermit calls the Runner and then ends the permit, even if the Runner panics or exits its goroutine.
func (t *target) runPermit(r *run, turn *Turn) {
	verdict := Ended
	defer t.q.working.Done()
	defer func() {
		if reason := recover(); reason != nil {
			t.q.counts.metrics.panics.Inc()
			t.q.cfg.Logger.Error("attempt panicked", "line", t.q.cfg.Line.String(), "target", t.name,
				"job", turn.Entry.ID.String(), "panic", reason, "stack", string(debug.Stack()))
		}
		t.endPermit(turn, verdict)
	}()
	runner := t.q.cfg.Runner
	if turn.runner != nil {
		runner = turn.runner
	}
	verdict = runner.Run(r.runners, turn)
}

// endPermit applies the Runner's verdict. If the job was pushed again while the Runner was running, the job now joins its
// tenant queue.
func (t *target) endPermit(turn *Turn, v Verdict) {
	if unused := turn.placement.TakeReservation(); unused != nil {
		unused.Cancel()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if v == Unsent {
		t.requeueUnsent(turn)
		return
	}
	p := turn.place
	next := p.sibling
	t.untrack(p)
	if p.direct { // a store read in progress may still return the job's entry
		t.direct--
		p.tenantQueue.markRemoved(p.id)
	}
	if v == Ended {
		t.addBacklog(p.tenantQueue, -1)
	}
	if next != nil && next.state == parked {
		t.enqueue(next)
		t.schedule(time.Now())
	}
	t.release(turn, pace.Signal{})
	t.q.counts.done()
	t.prune(p.tenantQueue)
}
