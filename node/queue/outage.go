package queue

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// Work with the default retries waits out an outage of its target. Only its Runner has read a job, so each job gets a permit first. If
// hold.Outage does not admit it, it is suspended beside its tenant queue, and other work passes. It returns to its position for a
// trial, or when the hold ends.

const (
	// maxHeldBesideWindows bounds the memory of an outage. Beyond it, held jobs count against their windows.
	maxHeldBesideWindows = 10_000
	// trialChoiceCost is about fifty times what hold.Outage.Next takes for each held job. It spaces the calls.
	trialChoiceCost = 5 * time.Microsecond
	// loggedOutage is the age at which an outage is logged. A flaky target has many shorter ones.
	loggedOutage = 10 * time.Second
)

// outage is the default hold of a target.
type outage struct {
	hold.Outage[*Place]
	active atomic.Bool // follows Holds, so that a healthy target's jobs take no lock

	latest           hold.Period // the current hold, or the part of the last one that was used
	logged           bool
	dueAt, checkedAt time.Time // the next and the last choice of a trial
	addAgainAt       time.Time // spaces the calls of knownhosts.Set.Add
}

// MayAttempt reports whether a job or a webhook, for which no client waits, may be sent now. If not, its target is down, and the
// Runner must return Unsent.
func (t *Turn) MayAttempt(s *job.Snapshot) bool {
	target := t.place.tenantQueue.target
	o, line := &target.outage, target.q.cfg.Line
	since, failure := earlierOutage(line, s)
	if !o.active.Load() && since.IsZero() || !hasDefaultRetries(line, s.Job) {
		return true
	}
	w := workOf(line, t.Entry, s)
	target.mu.Lock()
	defer target.mu.Unlock()
	now := time.Now()
	o.Recall(w, failure, since, now)
	if !o.Admit(w, now) {
		t.heldWork = new(w)
	}
	target.outageChanged(now)
	target.schedule(now)
	return t.heldWork == nil
}

// ReportFailure records the failure of an attempt that MayAttempt has allowed, before Release. If the work now waits for its target,
// ReportFailure returns the start of the outage. An attempt is free if it did not connect then, or was rejected for exceeding the limit.
func (t *Turn) ReportFailure(s *job.Snapshot, sig pace.Signal, class job.ErrorClass) (since time.Time, free bool) {
	target := t.place.tenantQueue.target
	if t.beyondLimit && isBusy(sig.Status) {
		target.keepLimit()
		return time.Time{}, true
	}
	o, line, failure := &target.outage, target.q.cfg.Line, failureOf(&sig, class)
	if failure == hold.Inconclusive || !hasDefaultRetries(line, s.Job) {
		return time.Time{}, false
	}
	w := workOf(line, t.Entry, s)
	target.mu.Lock()
	defer target.mu.Unlock()
	now := time.Now()
	if known := target.q.cfg.KnownHosts; known != nil {
		o.Known = known.Has(target.name)
	}
	o.Fail(w, failure, t.slot.Started(), now)
	target.outageChanged(now)
	return o.Period(now).Since, o.Holds(now) && failure.Unsent()
}

// noteResponse ends the outage if any attempt, even a waiting client's, has got the server's own response.
func (t *target) noteResponse(turn *Turn, s *pace.Signal, now time.Time) {
	if s.Status == 0 || isUnavailable(s) {
		return
	}
	t.outage.Respond(cmp.Or(turn.slot.Started(), now))
	if known := t.q.cfg.KnownHosts; known != nil && now.After(t.outage.addAgainAt) {
		t.outage.addAgainAt = now.Add(time.Hour)
		known.Add(t.name)
	}
}

// outageChanged makes the next call of schedule choose a trial.
func (t *target) outageChanged(now time.Time) {
	if o := &t.outage; o.Holds(now) {
		o.latest, o.dueAt = o.Period(now), now
		o.active.Store(true)
	}
}

// holdForOutage suspends a job that has just returned to its tenant queue. One that has gone to the disk gets another permit.
func (t *target) holdForOutage(p *Place, w hold.Work, now time.Time) {
	if inQueue := p.state == waiting || p.state == ordering; inQueue && t.outage.Holds(now) {
		t.pace.Budget().Refund()
		t.outage.Add(p, w)
		p.tenantQueue.heldForOutage++
		t.takeOut(p)
		t.outageChanged(now)
	}
}

// leaveOutage must be called when a suspension ends.
func (t *target) leaveOutage(p *Place) {
	if t.outage.Remove(p) {
		p.tenantQueue.heldForOutage--
	}
}

// windowLen returns how many jobs count against the size of a tenant queue's window.
func (l *tenantQueue) windowLen() int {
	if l.heldForOutage == 0 || l.target.outage.Len() < maxHeldBesideWindows {
		return len(l.window)
	}
	return len(l.window) + int(l.heldForOutage)
}

// heldAhead counts the jobs of a tenant queue that wait for the end of an outage, and precede the given order.
func (l *tenantQueue) heldAhead(order job.Order) (n int) {
	if l.heldForOutage == 0 {
		return 0
	}
	for p := range l.target.outage.All() {
		if p.tenantQueue == l && p.order < order {
			n++
		}
	}
	return n
}

// checkOutage returns a job to its window if a trial is due, and all jobs if the hold has ended.
func (t *target) checkOutage(now time.Time) {
	o := &t.outage
	if !o.Holds(now) {
		t.endOutage(now)
		return
	}
	if !o.logged && now.Sub(o.latest.Since) >= loggedOutage {
		o.logged = true
		t.q.cfg.Logger.Warn("target is down; holding its work", "line", t.q.cfg.Line.String(), "target", t.name, "until", o.latest.Until)
	}
	if o.Len() == 0 {
		return
	}
	spaced := o.checkedAt.Add(time.Duration(o.Len()) * trialChoiceCost)
	if wait := max(o.dueAt.Sub(now), spaced.Sub(now)); wait > 0 {
		t.arm(now, wait)
		return
	}
	trial, ok, again := o.Next(now)
	if ok {
		t.enqueue(trial)
	}
	o.dueAt, o.checkedAt = again, now
	t.arm(now, again.Sub(now))
}

func (t *target) endOutage(now time.Time) {
	o := &t.outage
	expired := !now.Before(o.latest.Until)
	if o.logged {
		t.q.cfg.Logger.Info("no longer holding a target's work", "line", t.q.cfg.Line.String(), "target", t.name, "expired", expired)
	}
	if !expired {
		o.latest.Until = now
	}
	o.logged = false
	o.active.Store(false)
	for _, p := range o.Sorted() {
		t.enqueue(p)
	}
}

// heldPeriod returns the time for which the target's work waits, by default or under hold_while_down.
func (t *target) heldPeriod(now time.Time) hold.Period {
	if t.backlog == 0 {
		return hold.Period{}
	}
	if t.outage.Holds(now) {
		return t.outage.Period(now)
	}
	return t.pace.Budget().HoldPeriod(now)
}

// EndWaits ends the pauses that a host has asked for. If it is down, it gets a trial.
func (q *Queue) EndWaits(host string) {
	q.eachAt(host, func(t *target) {
		t.mu.Lock()
		defer t.mu.Unlock()
		now := time.Now()
		t.pace.EndPauses(t.flows, now)
		t.wakeHolds()
		t.tryNow(now)
	})
}

func (t *target) tryNow(now time.Time) {
	t.outage.TryNow(now)
	t.outageChanged(now)
	t.schedule(now)
}
