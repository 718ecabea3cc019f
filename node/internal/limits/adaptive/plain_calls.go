package adaptive

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
)

// Plain calls report no tokens, and one may cost a hundred times another, or nothing while it waits for an event. A Limit therefore
// weighs their responses (weights.go), does not count long polls (long_polls.go), and has a spare slot for light users.

// ReviewInterval is how often Review should be called while it returns true.
const ReviewInterval = 100 * time.Millisecond

// saturationTime is how long no slot may become free before the spare one opens, so that even a light user's first call need not wait.
const saturationTime = 500 * time.Millisecond

// maxVacated bounds the load that vacateSpare adds if those calls are real work.
const maxVacated = 4

// role is how a plain call counts against the limit.
type role uint8

const (
	counted     role = iota
	inSpare          // it holds the spare slot
	poll             // calls like it have been long polls
	guessedPoll      // it is late, and is either unfamiliar or was in the spare slot
)

// plainCall is a plain call in flight.
type plainCall struct {
	subject uint32
	role    role
	started time.Time
	clock   float64 // Limit.clock at the start
}

// plainCalls is what a Limit keeps about plain calls.
type plainCalls struct {
	weights weights
	polls   longPolls
	// unfamiliar holds the calls whose subject had never been answered when they started, oldest first.
	unfamiliar []*plainCall

	counted   int       // the plain calls that count against the limit
	changedAt time.Time // when one of them last started or ended
	saturated bool      // they have filled the limit for saturationTime since then

	spare      *plainCall // the call in the spare slot, or nil
	spareUntil time.Time
	spareTook  time.Duration // the duration of the latest call in the spare slot
}

// count records that a call starts or stops counting against the limit.
func (p *plainCalls) count(change int, now time.Time) {
	p.counted += change
	p.changedAt, p.saturated = now, false
}

// StartPlain is Start for a plain call. subject identifies the calls that are like it; if it is 0, the request is treated like any
// other. light says that its user is far below an equal share of the backend's time.
func (l *Limit) StartPlain(subject uint32, light bool, now time.Time) Ticket {
	if subject == 0 {
		return l.Start(now)
	}
	l.advance(now)
	p := &l.plain
	c := &plainCall{subject: subject, started: now, clock: l.clock}
	history, familiar := p.polls.subjects[subject]
	spareIsFree := p.spare == nil && l.last.rejectedAt == 0
	var t Ticket
	switch {
	case history.isPoll && p.polls.hasRoom():
		c.role, t.longPoll = poll, true
		p.polls.inFlight++
	case light && spareIsFree:
		c.role, p.spare = inSpare, c
	default:
		t = l.Start(now)
		p.count(1, now)
	}
	if !familiar {
		p.unfamiliar = append(p.unfamiliar, c)
	}
	t.plain = c
	return t
}

// IsLongPoll reports whether the request was known to be a long poll when it started.
func (t Ticket) IsLongPoll() bool { return t.longPoll }

// Slots returns the number of requests that may be in flight, including the plain calls that do not count against Value.
func (l *Limit) Slots() int {
	n := l.Value() + l.plain.polls.inFlight
	if l.hasSpare() {
		n++
	}
	return n
}

// hasSpare reports whether the limit has one more slot, which the queue keeps for light users. Taking that slot from the limit itself
// would lower the throughput until a probe has noticed.
func (l *Limit) hasSpare() bool { return l.plain.saturated || l.hasLightUser() }

func (l *Limit) hasLightUser() bool {
	return l.plain.spare != nil || l.updated.Before(l.plain.spareUntil)
}

// OnlySpareIsFree reports whether the next request would take the spare slot.
func (l *Limit) OnlySpareIsFree() bool {
	spareIsFree := l.hasSpare() && l.plain.spare == nil
	return spareIsFree && l.inFlight == l.Value()
}

// delaysLightUser reports whether a light user's calls take so long that they may be waiting in the backend.
func (l *Limit) delaysLightUser() bool {
	return l.hasLightUser() && l.plain.spareTook > timeshare.ShortCall
}

// Review raises Slots if long calls have used up the limit. It reports whether a later Review may raise it further.
func (l *Limit) Review(now time.Time) (again bool) {
	if l.inFlight < l.Value()-1 { // one slot may be kept for a light user
		return false
	}
	again = l.guessPolls(now)
	again = l.vacateSpare(now) || again
	if p := &l.plain; p.counted >= l.Value() && l.last.rejectedAt == 0 {
		p.saturated = now.Sub(p.changedAt) >= saturationTime
		again = again || !p.saturated
	}
	return again
}

// guessPolls stops counting the calls that may be long polls. It reports whether others may follow.
func (l *Limit) guessPolls(now time.Time) (again bool) {
	p := &l.plain
	for len(p.unfamiliar) > 0 && p.polls.guessed < unprovenPolls {
		c := p.unfamiliar[0]
		if now.Sub(c.started) < p.polls.patience(now) {
			return true
		}
		p.unfamiliar = slices.Delete(p.unfamiliar, 0, 1)
		if history, familiar := p.polls.subjects[c.subject]; familiar && !history.isPoll {
			continue
		}
		l.guessPoll(c, now)
	}
	return false
}

// vacateSpare treats a call that stays in the spare slot as a long poll, because it would block all light users. It reports whether
// that may happen later.
func (l *Limit) vacateSpare(now time.Time) (again bool) {
	p := &l.plain
	if p.spare == nil || p.polls.guessed >= maxVacated {
		return false
	}
	if now.Sub(p.spare.started) < p.polls.patience(now) {
		return true
	}
	p.dropUnfamiliar(p.spare)
	l.guessPoll(p.spare, now)
	return false
}

func (l *Limit) guessPoll(c *plainCall, now time.Time) {
	p := &l.plain
	if c.role == inSpare {
		p.spare = nil
	} else {
		l.Done(Ticket{clock: c.clock}, Sample{}, now)
		p.count(-1, now)
	}
	c.role = guessedPoll
	p.polls.guessed++
	p.polls.inFlight++
}

func (p *plainCalls) dropUnfamiliar(c *plainCall) {
	if at := slices.Index(p.unfamiliar, c); at >= 0 {
		p.unfamiliar = slices.Delete(p.unfamiliar, at, at+1)
	}
}

// endPlain records the end of a plain call, and reports whether the call has counted against the limit.
func (l *Limit) endPlain(c *plainCall, s Sample, now time.Time) bool {
	p := &l.plain
	p.dropUnfamiliar(c)
	wasWork := p.polls.learn(c, s, now)
	switch c.role {
	case counted:
		p.count(-1, now)
		return true
	case inSpare:
		p.spare, p.spareTook, p.spareUntil = nil, now.Sub(c.started), now.Add(timeshare.Active)
		if s.Outcome == Served && l.current.warmUp <= 0 {
			l.current.light.add(max(p.spareTook, time.Microsecond).Seconds())
		}
		if s.Outcome == Overloaded && l.inFlight >= l.Value() {
			l.last = finding{rejectedAt: l.inFlight + 1}
			p.saturated, p.spareUntil = false, time.Time{}
		}
	case guessedPoll:
		p.polls.guessed--
		fallthrough
	case poll:
		p.polls.inFlight--
		if wasWork { // the backend has had more load than the measurement assumes
			l.restart()
		}
	}
	return false
}

// servedPlain is served for a plain call.
func (l *Limit) servedPlain(r response, s Sample) {
	w := &l.plain.weights
	r.work = w.weigh(s.Tenant, s.Bytes, r.took)
	if w.outweighsHistory(r.work) { // the measurements so far describe another workload
		l.probe, l.plan, l.probed = 0, plan{}, false
		l.restart()
	}
	if sum, complete := w.collect(r); complete {
		l.served(sum)
	}
}
