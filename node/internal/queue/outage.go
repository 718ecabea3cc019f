package queue

import (
	"cmp"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Work that has at least 4 retries (10 for a webhook) waits out an outage of its target. Only its Runner has read a job, so each job gets a
// permit first. If hold.Outage does not admit it, it is suspended beside its tenant queue, and other work passes. It returns to its
// position for a trial, or when the hold ends.

const (
	// maxHeldBesideWindows bounds the memory of an outage. Beyond it, held jobs count against their windows.
	maxHeldBesideWindows = 10_000
	// trialChoiceCost is about fifty times what hold.Outage.Next takes for each held job. It spaces the calls.
	trialChoiceCost = 10 * time.Microsecond
)

// outage is the hold of a target.
type outage struct {
	hold.Outage[*Place]
	active atomic.Bool // the host is down or work is held; a healthy target's jobs then take no lock

	latest           hold.Period // the current hold of the whole host, or the part of the last one that was used
	logged           hold.Period // zero unless the log has reported an outage that still lasts
	dueAt, checkedAt time.Time   // the next and the last call of Next
	addAgainAt       time.Time   // spaces the calls of knownhosts.Set.Add
	silentSince      time.Time   // the start of the first failure or pause since the last response
}

// MayAttempt reports whether a job or a webhook may be sent now. If not, its target is down, and the Runner must return Unsent. The
// Runner does not call it for the call of a waiting client.
func (t *Turn) MayAttempt(s *job.Snapshot) bool {
	target := t.place.tenantQueue.target
	o, line := &target.outage, target.q.cfg.Line
	t.path = pathHash(urlOf(line, s.Job))
	if !o.active.Load() && !wasTried(line, s) || !t.isPatient(s) {
		return true
	}
	w := t.work(s)
	since, last := earlierOutage(line, s)
	target.mu.Lock()
	defer target.mu.Unlock()
	now := time.Now()
	o.Recall(w, last, since, now)
	if !o.Admit(w, now) {
		t.heldWork = new(w)
	}
	return t.heldWork == nil
}

// ReportFailure records the failure of an attempt that MayAttempt has allowed, before Release. If the work now waits for its target,
// ReportFailure returns the start of that wait. The queue then applies the backoff, unless the attempt was throttled. A free
// attempt uses no retry. If a job's free first attempt proves to be its own fault, ReportFailure lowers s.State.Uncharged.
func (t *Turn) ReportFailure(s *job.Snapshot, sig pace.Signal, class job.ErrorClass) (since time.Time, free bool) {
	target := t.place.tenantQueue.target
	if t.beyondLimit && isBusy(sig.Status) {
		target.keepLimit()
		return time.Time{}, true
	}
	o := &target.outage
	attempt := attemptOf(&sig, class, time.Since(t.slot.Started()))
	if attempt.Failure == hold.Inconclusive || !t.isPatient(s) {
		return time.Time{}, false
	}
	if attempt.Failure == hold.GaveUp && s.Job.Request.Route != "" && !sig.RetryAfter.OK { // a few long prompts are no outage
		attempt.Failure = hold.Ran
	}
	w := t.work(s)
	target.mu.Lock()
	defer target.mu.Unlock()
	now := time.Now()
	o.Known = target.hasResponded()
	v := o.Fail(w, attempt, now, rand.Float64())
	if v.ChargeFirst && s.State.Uncharged > 0 {
		s.State.Uncharged--
	}
	if w.Tried && !v.Held.Since.IsZero() && attempt.Failure != hold.Rejected {
		t.place.tenantQueue.flow().Refund() // the hold paces its trials, which must not delay the tenant's other jobs
	}
	t.expectedFailure = v.Expected
	target.outageChanged(now)
	return v.Held.Since, v.Free
}

// HostHasResponded reports whether the permit's host has responded to any node.
func (t *Turn) HostHasResponded() bool {
	target := t.place.tenantQueue.target
	target.mu.Lock()
	defer target.mu.Unlock()
	return target.hasResponded()
}

func (t *target) hasResponded() bool {
	known := t.q.cfg.KnownHosts
	return t.outage.Known || known != nil && known.Has(t.name)
}

// ReportOwnFailure records, before Release, that the job rejects its response. Such a response neither starts nor ends an outage.
func (t *Turn) ReportOwnFailure(s *job.Snapshot) {
	target, endless := t.place.tenantQueue.target, t.Delivery().Apply(*s).Job.Request.MaxRetries < 0
	target.mu.Lock()
	defer target.mu.Unlock()
	t.ownFailure = true
	target.outage.Dismiss(t.Entry.ID, t.path, endless)
}

// noteResponse ends the outage if any attempt, even a waiting client's, has got the server's own response.
func (t *target) noteResponse(turn *Turn, s *pace.Signal, now time.Time) {
	o, started := &t.outage, cmp.Or(turn.slot.Started(), now)
	responded := s.Status != 0 && failureOf(s, "", 0) == hold.Inconclusive
	provesUp := s.Status < http.StatusBadRequest || o.ErrorEndsOutage(turn.Entry.ID)
	if responded && provesUp && !turn.ownFailure && o.Respond(turn.Entry.ID, turn.path, started, now) {
		t.outageChanged(now)
	}
	if responded || s.MaxBacklog.Given() {
		o.silentSince = time.Time{}
	} else if s.Failed || s.Down {
		o.silentSince = cmp.Or(o.silentSince, started)
	}
	if (responded || s.Status == http.StatusInternalServerError) && now.After(o.addAgainAt) {
		o.Known, o.addAgainAt = true, now.Add(time.Hour)
		if known := t.q.cfg.KnownHosts; known != nil {
			known.Add(t.name)
		}
	}
}

// maxBacklog returns the backlog limit that the target has asked for. It does not age while the target cannot repeat it.
func (t *target) maxBacklog(now time.Time) (limit pace.Hint[int], until time.Time) {
	at := cmp.Or(t.outage.silentSince, now)
	if limit, until = t.pace.Budget().MaxBacklog(at); limit.Given() {
		until = until.Add(now.Sub(at))
	}
	return limit, until
}

// outageChanged makes the next call of schedule look for held work that is due.
func (t *target) outageChanged(now time.Time) {
	o := &t.outage
	if o.dueAt = now; o.Len() > 0 || o.Holds(now) {
		o.active.Store(true)
	}
}

// holdForOutage suspends a job that has just returned to its tenant queue. One that has gone to the disk gets another permit.
func (t *target) holdForOutage(p *Place, w hold.Work, now time.Time) {
	if inQueue := p.state == waiting || p.state == ordering; inQueue {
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

// firstUntried returns the job that passes the retries before it, or nil. Retries yield while attempts fail, so that the release of
// jobs that will fail again delays no other.
func (l *tenantQueue) firstUntried() *Place {
	if l.retries == 0 || int(l.retries) == len(l.window) || l.holdsCalls || !l.target.outage.Failing() {
		return nil
	}
	return l.window[slices.IndexFunc(l.window, func(p *Place) bool { return !p.retry })]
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

// checkOutage returns the held jobs that are due to their windows. A node that stops sends no trials in a lasting outage.
func (t *target) checkOutage(now time.Time) {
	o := &t.outage
	_, lasting := o.age(now)
	if stops := t.q.cfg.Draining != nil && t.q.cfg.Draining(); o.Len() > 0 && !(stops && lasting) {
		spaced := o.checkedAt.Add(time.Duration(o.Len()) * trialChoiceCost)
		if !now.Before(o.dueAt) && !now.Before(spaced) {
			ready, again := o.Next(now)
			for _, p := range ready {
				t.enqueue(p)
			}
			o.dueAt, o.checkedAt, spaced = again, now, now
		}
		t.arm(now, max(o.dueAt.Sub(now), spaced.Sub(now)))
	}
	period := o.Period(now)
	if !period.Since.IsZero() && period.Partial == 0 {
		o.latest = period
	} else if now.Before(o.latest.Until) {
		o.latest.Until = now
	}
	t.logOutage(period, now)
	o.active.Store(o.Len() > 0 || !period.Since.IsZero())
}

// age reports whether an outage may still be a brief restart of the target, or has lasted longer. Without an outage, both are false.
func (o *outage) age(now time.Time) (brief, lasting bool) {
	since := o.Period(now).Since
	lasting = !since.IsZero() && now.Sub(since) >= hold.Lasting
	return !since.IsZero() && !lasting, lasting
}

func (t *target) logOutage(p hold.Period, now time.Time) {
	o, cfg := &t.outage, &t.q.cfg
	switch down, logged := !p.Since.IsZero(), !o.logged.Since.IsZero(); {
	case down && !logged && now.Sub(p.Since) >= hold.Lasting:
		cfg.Logger.Warn("target is down; holding its work",
			"line", cfg.Line.String(), "target", t.name, "whole", p.Partial == 0, "until", p.Until, "error", p.Error)
		o.logged = p
	case !down && logged:
		cfg.Logger.Info("no longer holding a target's work",
			"line", cfg.Line.String(), "target", t.name, "expired", !now.Before(o.logged.Until))
		o.logged = hold.Period{}
	}
}

// heldPeriod returns the time for which the target's work, or that for one of its paths, waits.
func (t *target) heldPeriod(now time.Time) hold.Period {
	if t.backlog == 0 {
		return hold.Period{}
	}
	return cmp.Or(t.outage.Period(now), t.pace.Budget().HoldPeriod(now))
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
