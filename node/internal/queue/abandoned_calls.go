package queue

import (
	"slices"
	"sort"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/patience"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// minLongWait is the shortest wait that can be the cause of a hang-up.
const minLongWait = 100 * time.Millisecond

// Abandon reports that the client of a queued or running call has given up. arrived is when that client began to wait. Abandon does
// not end the call, and must precede its cancellation.
//
// While calls are abandoned after long waits for a slot, their queue serves the newest first. That begins with the
// third such call, and ends after 10 s without one. While abandoned calls hold all slots of a target, one call of another
// tenant may exceed its concurrency limit.
func (q *Queue) Abandon(lane job.Lane, id job.ID, arrived time.Time) {
	t := q.find(lane.Target)
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p, now := t.present[id], time.Now()
	if p == nil {
		return
	}
	var slot pace.Slot[*tenantQueue]
	waitEnd := now
	if turn := p.turn; turn != nil {
		slot, waitEnd = turn.slot, turn.slot.Started()
		if !turn.abandoned {
			turn.abandoned = true
			if p.plain != nil {
				p.plain.atLimit.Abandon()
			}
			t.pace.CountAbandoned(slot, +1, now)
		}
	} else if p.state == running { // its attempt has ended
		return
	}
	switch l := p.tenantQueue; {
	case !l.holdsCalls || !p.mostlyWaitedForSlot(arrived, waitEnd, now):
	case p.plain != nil && p.state != waiting:
		t.plain.tree.GaveUp(&p.plain.Call, now)
	default:
		if l.patience == nil {
			l.patience = new(patience.Estimate)
		}
		l.patience.Record(now.Sub(arrived), now)
		t.pace.GaveUp(l.flow(), slot, now.Sub(arrived), now)
	}
	t.schedule(now)
}

// UndoAbandon reports that the client of a running call has returned, so that the call no longer lets another exceed the limit.
func (t *Turn) UndoAbandon() {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	if t.abandoned && !t.released {
		t.abandoned = false
		target.pace.CountAbandoned(t.slot, -1, time.Now())
	}
}

// mostlyWaitedForSlot reports whether a call has spent most of its time in the queue, and for lack of a slot.
func (p *Place) mostlyWaitedForSlot(arrived, waitEnd, now time.Time) bool {
	l, waited := p.tenantQueue, waitEnd.Sub(arrived)-p.heldFor(now)
	if waited < max(minLongWait, now.Sub(arrived)/2) {
		return false
	}
	reason := waitreason.Since(l.target.pace.Waits, l.flow().Waits, arrived, waitEnd)
	return reason == waitreason.Concurrency || reason == waitreason.UserConcurrency
}

// outlasting returns how many jobs at the front of the window keep their order. The others start newest first.
func (l *tenantQueue) outlasting(now time.Time) int {
	limit := l.patience.Limit(now)
	if limit == 0 {
		return len(l.window)
	}
	return sort.Search(len(l.window), func(i int) bool { return l.window[i].waited(now) < limit })
}

// reorder decides which job of the window starts next. A retry has waited before, so no newer call passes it there.
func (l *tenantQueue) reorder(now time.Time) {
	if p := l.promoted; p != nil && p.plain != nil && p.plain.pass == l.target.pass && p == l.target.plain.offered {
		return
	}
	l.promoted = l.firstUntried()
	if len(l.window) == 0 || l.outlasting(now) > 0 {
		return
	}
	at := len(l.window) - 1
	if l.retries > 0 {
		at = slices.IndexFunc(l.window, func(p *Place) bool { return p.retry })
	}
	if p := l.window[at]; p.plain == nil || !p.plain.Unsafe {
		l.promoted = p
	}
}

// aheadInOrder returns how many of the n jobs that have arrived before a job are sure to start before it.
func (l *tenantQueue) aheadInOrder(id job.ID, n int, now time.Time) int {
	if p := l.target.present[id]; p != nil && p.state == ordering {
		return min(n, len(l.window)+p.plain.MostAhead(now))
	}
	if l.patience.Limit(now) == 0 {
		return n
	}
	return min(n, l.outlasting(now)+int(l.retries))
}
