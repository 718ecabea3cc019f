package queue

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxSendDelay is how long a job with a permit may wait to send its request. A higher value loses less throughput when a slow
// store releases many attempts together. A lower value frees the slots and memory of the delayed jobs sooner.
const maxSendDelay = 2 * time.Second

// Depart reports whether the job's request may be sent now. A job can stall after getting its permit, for example on a slow
// store, so Depart applies the rate limit again and blocks for up to about two seconds.
//
// Depart returns false if the wait would be longer, if the target was paused or lowered its limits meanwhile, or if ctx ends.
// The slot is then already freed, and the Runner must return Unsent. For a direct attempt Depart returns true immediately.
func (t *Turn) Depart(ctx context.Context) bool {
	if t.place.direct {
		return true
	}
	target := t.place.tenantQueue.target
	send, later := target.requestSend(t, ctx.Err() == nil)
	if later == nil {
		return send
	}
	select {
	case send = <-later:
		return send
	case <-ctx.Done():
		target.cancelSend(t)
		return false
	}
}

// delayedSend is a job that has a permit and waits for the rate limit to let it send.
type delayedSend struct {
	permit   *Turn
	decision chan bool // capacity 1; false means that the permit was revoked
}

// requestSend decides whether a job with a permit may send now. If the job must wait, the decision arrives on later. If the job
// may not send, or wanted is false, requestSend revokes the permit.
func (t *target) requestSend(turn *Turn, wanted bool) (send bool, later <-chan bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, b := time.Now(), t.pace.Budget()
	allowed := wanted && !t.sendBarred(turn, now)
	switch {
	case !allowed || !t.pace.DepartCost(turn.slot, now): // revoke the permit
	case len(t.delayed) == 0 && b.Depart(now):
		return true, nil
	case t.q.run.Load() != nil && b.DepartWait(len(t.delayed), now) <= maxSendDelay:
		return false, t.delaySend(turn, now)
	default:
		b.Follow(len(t.delayed), now)
	}
	t.revoke(turn, now)
	return false, nil
}

// delaySend adds a job to the delayed sends, which are kept in arrival order. It returns the channel that delivers the
// decision.
func (t *target) delaySend(turn *Turn, now time.Time) <-chan bool {
	if len(t.delayed) == 0 {
		t.delayedSince = now
	}
	l := delayedSend{turn, make(chan bool, 1)}
	at, _ := slices.BinarySearchFunc(t.delayed, turn.Entry.Order, func(l delayedSend, o job.Order) int { return cmp.Compare(l.permit.Entry.Order, o) })
	t.delayed = slices.Insert(t.delayed, at, l)
	t.schedule(now)
	return l.decision
}

// cancelSend revokes the permit of a delayed job whose Runner has stopped waiting.
func (t *target) cancelSend(turn *Turn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.delayed = slices.DeleteFunc(t.delayed, func(l delayedSend) bool { return l.permit == turn })
	t.revoke(turn, time.Now())
}

// flushDelayed releases the delayed sends that are due, and revokes the permits of those that would now wait too long. If the
// list stays non-empty for maxSendDelay, permits are being issued too early. The next permit is then postponed until the list
// has drained.
func (t *target) flushDelayed(now time.Time) {
	b := t.pace.Budget()
	for len(t.delayed) > 0 {
		barred := t.sendBarred(t.delayed[0].permit, now)
		if !barred && !b.Depart(now) {
			break
		}
		t.resolveDelayed(0, !barred, now)
	}
	early := len(t.delayed) > 0 && now.Sub(t.delayedSince) > maxSendDelay
	for n := len(t.delayed); n > 0 && b.DepartWait(n-1, now) > maxSendDelay; n-- {
		t.resolveDelayed(n-1, false, now)
		early = true
	}
	if early {
		b.Follow(len(t.delayed), now)
		t.delayedSince = now
	}
	if len(t.delayed) > 0 {
		t.arm(now, b.DepartWait(0, now))
	}
}

// resolveDelayed removes the delayed send at an index and signals whether it may proceed. If not, its slot is freed.
func (t *target) resolveDelayed(at int, send bool, now time.Time) {
	l := t.delayed[at]
	t.delayed = slices.Delete(t.delayed, at, at+1)
	if !send {
		t.refundSlot(l.permit, now)
	}
	l.decision <- send
}

// sendBarred reports whether the job was suspended, or the target was paused or lowered its limits, after the permit was issued.
func (t *target) sendBarred(turn *Turn, now time.Time) bool {
	return t.paused || t.suspended[turn.Entry.ID] || t.pace.Barred(turn.slot, now)
}

// revoke frees the slot of a job that will not be sent, and lets the next job start.
func (t *target) revoke(turn *Turn, now time.Time) {
	t.refundSlot(turn, now)
	t.schedule(now)
}

// refundSlot frees the slot of a job that was not sent, and refunds its cost to the tenant.
func (t *target) refundSlot(turn *Turn, now time.Time) {
	t.settleUser(turn)
	if turn.released {
		return
	}
	t.markReleased(turn, now)
	t.pace.Undo(turn.slot, now)
	turn.place.ticket.Cancel(now)
	turn.cacheUse.end(now)
	if turn.place.plain != nil {
		t.endPlain(turn, nil, now)
	}
	t.q.counts.inFlight.Add(-1)
}

// requeueUnsent returns a job that was not sent to its previous position in its tenant queue.
func (t *target) requeueUnsent(turn *Turn) {
	now := time.Now()
	t.refundSlot(turn, now)
	t.q.counts.waiting.Add(1)
	if p := turn.place; p.order > p.tenantQueue.high { // the job was only just added to its tenant queue in the store
		p.tenantQueue.readInvalid = true
	}
	t.enqueue(turn.place)
	if turn.heldWork != nil {
		t.holdForOutage(turn.place, *turn.heldWork, now)
	}
	t.schedule(now)
}
