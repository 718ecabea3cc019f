package quota

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Owner identifies the calls that share a quota.
type Owner struct {
	// Backend is the name of the target. The members of a pool count as one backend.
	Backend string
	// Key is the hash of the credential and the model, from job.Request.LimitKey.
	Key [16]byte
}

// Amounts is what a request uses of each kind of limit.
type Amounts [ratelimit.Units]float64

// size returns the tokens that a request may use.
func (a *Amounts) size() float64 { return a[ratelimit.ReservedTokens] }

// Demand is what a job asks of its quota.
type Demand struct {
	Amounts
	// ClientWaits marks a job whose client waits on an open connection.
	ClientWaits bool
	// ExtraSlot marks a job that may exceed a concurrency limit, because abandoned calls hold all slots.
	ExtraSlot bool
	// Subject, unless 0, identifies the calls that are like this one; see subjects.go.
	Subject uint32
	// StartBy, unless zero, is when that client gives up.
	StartBy time.Time
	// Jobs is the number of queued jobs that wait, this one included. It is 0 if the job must be neither spread nor ramped.
	Jobs float64
}

// Outwaited reports whether a call's client would give up before the given wait is over. Such a call is sent at once. The
// node's knowledge may be out of date, and otherwise the target's own rejection is more useful than the node's.
func (d *Demand) Outwaited(wait time.Duration, now time.Time) bool {
	return now.Before(d.StartBy) && wait >= d.StartBy.Sub(now)
}

// Ticket identifies a dispatch from State.Take to State.End.
type Ticket struct {
	Demand
	// Waited reports that the State has delayed the dispatch.
	Waited bool

	number      uint64
	logged      uint64 // the number in the log of a Sharing, from 1
	at          time.Time
	mayOvertake float64 // the dispatches just before this one
}

// maxLimits caps the memory that a target's headers can occupy. It is four times the four limits that Anthropic reports.
const maxLimits = 16

// State is what the node has learned about one Owner. The zero State delays no waiting client.
type State struct {
	limits   []reportedLimit
	run      rejectionRun
	throttle throttle
	subjects map[uint32]*throttle // by Demand.Subject
	ramp     ramp
	stall    stallClock
	recent   recentStarts // only while there are limits

	open     []*Ticket // the dispatches that have no response yet, by number
	started  uint64    // number of dispatches
	reported uint64    // the latest dispatch whose response was learned from
	inFlight int
	last     time.Time // when the latest dispatch started
}

// Wait returns how long a request must wait before it is checked again; 0 means that it may start.
func (s *State) Wait(d *Demand, r Ramp, now time.Time) time.Duration {
	wait := s.statedWait(d, now)
	if d.Outwaited(wait, now) {
		return 0
	}
	if d.Jobs == 0 {
		return wait
	}
	if rate := s.ramp.rate(r); rate > 0 {
		wait = max(wait, s.ramp.starts.Wait(rate, now))
	}
	for _, q := range s.limits {
		wait = max(wait, q.spread(d.Amounts[q.unit], d.Jobs, s.last, now))
	}
	return wait
}

// statedWait returns the wait that follows from the target's responses.
func (s *State) statedWait(d *Demand, now time.Time) time.Duration {
	wait := s.throttleOf(d, now).wait(d.size(), now)
	for i := range s.limits {
		if q := &s.limits[i]; s.enforces(q, d, now) {
			wait = max(wait, q.wait(d.Amounts[q.unit], now))
		}
	}
	return wait
}

// enforces reports whether a limit may delay a job. A number of tokens is an estimate and targets count differently, so a limit
// on tokens delays a waiting client only while the target confirms it.
func (s *State) enforces(q *reportedLimit, d *Demand, now time.Time) bool {
	return !d.ClientWaits || q.unit == ratelimit.Requests || s.throttle.limitedWithin(time.Minute, now)
}

// Paused reports whether the pause after a rejection applies to a call.
func (s *State) Paused(d *Demand, now time.Time) bool {
	pause := s.throttleOf(d, now).drainTime(d.size(), 0, now)
	return pause > 0 && !d.Outwaited(s.statedWait(d, now), now)
}

// Take counts a dispatch. The caller must call End with the same ticket.
func (s *State) Take(t *Ticket, r Ramp, now time.Time) {
	if rate := s.ramp.rate(r); rate > 0 && !t.ClientWaits {
		s.ramp.starts.Take(rate, now)
	}
	for i := range s.limits {
		s.limits[i].take(t.Amounts[s.limits[i].unit], now)
	}
	if len(s.limits) > 0 {
		t.mayOvertake = s.recent.add(now)
	}
	o := s.throttleOf(&t.Demand, now)
	o.take(now)
	if t.ClientWaits && t.Waited {
		o.limitedAt = now
	}
	s.started++
	s.inFlight++
	s.last = now
	t.number, t.at = s.started, now
	s.open = append(s.open, t)
}

// Learn applies the limits in the response to a dispatch. Responses arrive out of order, and a report is ignored if a later
// request has already brought one. A limit that the target has stopped reporting is dropped after a window.
func (s *State) Learn(t *Ticket, reports []ratelimit.Quota, now time.Time) {
	s.learn(t, reports, &Amounts{}, now)
}

// learn is Learn for a quota against which others have dispatched the given amounts after t.
func (s *State) learn(t *Ticket, reports []ratelimit.Quota, byOthers *Amounts, now time.Time) {
	later := s.close(t)
	if t.number < s.reported {
		return
	}
	for _, r := range reports {
		at := slices.IndexFunc(s.limits, func(q reportedLimit) bool { return q.name == r.Name })
		if at < 0 && len(s.limits) < maxLimits {
			at = len(s.limits)
			s.limits = append(s.limits, reportedLimit{})
		}
		if at < 0 {
			continue
		}
		since := byOthers[r.Unit]
		for _, other := range later {
			since += other.Amounts[r.Unit]
		}
		q := &s.limits[at]
		known, counted := q.name != "", q.at(now).left
		q.report(r, since, now.Sub(t.at), now)
		if known {
			q.reconcile(counted, t.mayOvertake, t.overtakers(later))
		}
		s.reported = t.number
	}
	s.limits = slices.DeleteFunc(s.limits, func(q reportedLimit) bool { return now.Sub(q.reportedAt) > q.window })
}

// ReportsLimits reports whether the owner has reported a limit.
func (s *State) ReportsLimits() bool { return len(s.limits) > 0 }

// InFlight returns the number of dispatches between Take and End.
func (s *State) InFlight() int { return s.inFlight }

// CountsTokens reports whether the target has reported a limit on tokens.
func (s *State) CountsTokens() bool {
	return slices.ContainsFunc(s.limits, func(q reportedLimit) bool { return q.unit != ratelimit.Requests })
}

// Succeeded records a dispatch that the target has served.
func (s *State) Succeeded(t *Ticket, now time.Time) { s.throttleOf(&t.Demand, now).succeeded(t, now) }

// Throttled records a dispatch that the target has rejected because of a rate limit or its load. The rejection of a waiting
// client's call may pause the owner, and that of a queued job slows its ramp.
func (s *State) Throttled(t *Ticket, status int, wait ratelimit.Wait, r Ramp, now time.Time) {
	if wait.OK && t.number == s.reported {
		for i := range s.limits {
			s.limits[i].expectRoom(wait.Wait, now)
		}
	}
	switch {
	case !t.ClientWaits:
		s.ramp.halve(t, r, now)
	case wait.OK || status < http.StatusInternalServerError: // a bare 529 is the load of all the target's customers
		s.rejected(t, wait, now)
	}
}

// GiveBack returns the quota of a request that the target rejected or never got, unless a later report has replaced the count.
func (s *State) GiveBack(t *Ticket) {
	if t.number <= s.reported {
		return
	}
	for i := range s.limits {
		s.limits[i].giveBack(t.Amounts[s.limits[i].unit])
	}
}

// End ends a dispatch.
func (s *State) End(t *Ticket) {
	s.close(t)
	s.inFlight--
}

// close removes a dispatch from the open ones, and returns those that started after it.
func (s *State) close(t *Ticket) []*Ticket {
	at, found := slices.BinarySearchFunc(s.open, t.number, func(t *Ticket, number uint64) int { return cmp.Compare(t.number, number) })
	if found {
		s.open = slices.Delete(s.open, at, at+1)
	}
	return s.open[at:]
}

// Resume ends the pause and the gradual restart that rejections have caused.
func (s *State) Resume() { s.run, s.throttle, s.subjects = rejectionRun{}, throttle{}, nil }

// ClearSlowdowns is Resume, and also returns the ramp to its start.
func (s *State) ClearSlowdowns() {
	s.Resume()
	s.ramp = ramp{starts: s.ramp.starts}
}

// ForgetLimits drops the limits that the target has reported.
func (s *State) ForgetLimits() { s.limits = nil }

// Expired reports whether the state of an owner that was last used at usedAt no longer says anything. It lasts at least for idle.
func (s *State) Expired(usedAt time.Time, idle time.Duration, now time.Time) bool {
	return s.unusedFor(idle, usedAt, now) && s.stall.expired(now)
}

// ManyOwners is the number of owners above which a table should drop the Dispensable ones. Each visitor of a site is an owner.
const ManyOwners = 4096

// Dispensable reports whether an owner that was last used at usedAt has no limit or rejection that could delay its next call.
func (s *State) Dispensable(usedAt, now time.Time) bool {
	return s.unusedFor(throttleMemory, ratemath.Later(usedAt, s.stall.retryAt), now) && s.stall.inFlight == 0
}

func (s *State) unusedFor(idle time.Duration, usedAt, now time.Time) bool {
	if s.inFlight > 0 {
		return false
	}
	for _, q := range s.limits {
		idle = max(idle, q.window)
	}
	for _, o := range s.subjects {
		usedAt = ratemath.Later(usedAt, o.until)
	}
	return now.Sub(ratemath.Later(usedAt, s.throttle.until)) > idle
}
