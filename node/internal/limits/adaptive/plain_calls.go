package adaptive

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/kinds"
)

const (
	// A call is short if it costs less than 1/shortFactor of the ordinary calls in flight. The short calls in flight may amount to that
	// part of their work, and to maxShort calls.
	shortFactor, maxShort = 4, 128
	// firstComputing is the first limit of calls with Call.Computes.
	firstComputing = 2
	// firstUnpinged is the first limit of a kind while pings show nothing. It rises with responses, so that a huge burst of slow calls stays
	// in the queue until they have shown room. A backend that must not get pings is probably someone else's, and gets firstForeign.
	firstUnpinged, firstForeign = 128, 32
	// Without evidence, an open limit doubles after openPatience, and any other takes a step after at least closedPatience.
	openPatience, closedPatience = 250 * time.Millisecond, 10 * time.Second
)

// lane is the room that a call takes.
type lane uint8

const (
	ordinary lane = iota // a slot of the limit
	short                // the room of short calls
	polling              // none
	lanes
)

// Call is one plain call. The caller sets URL and Computes, and calls Describe before Admits and Start.
type Call struct {
	URL kinds.URL

	Kind uint32
	// Cost is the expected duration. Usual and Longest are the mean and the longest duration of the kind's calls that had the least
	// company, or 0 if none has succeeded.
	Cost, Usual, Longest time.Duration
	// Computes is set if the call is known to make the backend work, as a clone does. A server that starts a process for each such call
	// answers pings promptly until it runs out of memory.
	Computes bool

	// ExpectedWork is what the call is likely to cost the backend. Describe and Start set it.
	ExpectedWork time.Duration
	// Result is set when the call is done.
	Result Result

	kind  *kindState
	lane  lane
	index int // in Plain.running
	sent  time.Time
	late  bool
	// At the start: the ordinary calls in flight, those of its kind, and all but polls.
	company, kin, total int
	ends, kinEnds       int // Plain.ends and kindState.ends at the start
}

// Result is what a backend's limit has learned about a call.
type Result struct {
	kinds.Measurement
	// Work is the part of the duration that the call is thought to have cost the backend.
	Work time.Duration
}

// Describe sets what a backend's table knows about the call.
func (c *Call) Describe(t *kinds.Table) {
	k := t.Of(&c.URL)
	c.Kind, c.Cost = k.ID, k.Expected()
	c.Usual, c.Longest = k.Usual()
	c.ExpectedWork = c.size()
}

// size returns the expected duration without a wait in the backend.
func (c *Call) size() time.Duration { return min(c.Cost, cmp.Or(c.Usual, c.Cost)) }

// kindState is what one backend has shown about a kind of call.
type kindState struct {
	limit                    plainLimit
	calls                    [lanes]int // in flight
	ends                     int        // of calls that were not short
	polls                    int        // how many may be in flight without a slot
	usedAt, heldAt, servedAt time.Time
	// usual and longest are those of the latest Call. The calls in flight may have been sent before they were known.
	usual, longest time.Duration
	slowdown       float64 // see slowsItself; the logarithm of a factor
	holdsWorker    bool    // so its calls are no long polls
	lateness
}

func (k *kindState) kin() int { return k.calls[ordinary] + k.calls[polling] }

// Plain limits the plain calls to one backend. The zero Plain is ready for use. It has three limits of one type, plainLimit:
//
//   - That of ordinary calls. Late pings and late calls lower it (ping.go, late_calls.go).
//   - One for each kind that is only in its own way, as behind a slow dependency (late_calls.go).
//   - A ceiling on all calls but long polls, which failures lower (failures.go).
//
// Short calls have room of their own, and long polls need none.
type Plain struct {
	limit, ceiling plainLimit
	kinds          map[uint32]*kindState

	running []*Call
	calls   [lanes]int
	work    [lanes]time.Duration // the sum of the sizes of the calls in flight
	ends    int                  // of ordinary calls

	pings    pings
	failures failures

	passedAt     time.Time // when the latest call or ping was sent that was on time
	roomAt       time.Time // likewise for those that show room; see sawRoom
	suspect      bool      // pings or some kind were late at the latest review
	callsLate    bool      // so was a kind without a limit of its own, which keeps the limit from rising
	reviewedAt   time.Time
	endedPoll    *kindState // of the latest long poll
	pollEndedAt  time.Time
	shortEndedAt time.Time
	heldAt       time.Time // when evidence last lowered a limit or delayed a call
	usedAt       time.Time
}

func (p *Plain) kindOf(c *Call, now time.Time) *kindState {
	k := p.kinds[c.Kind]
	if k == nil {
		if p.kinds == nil {
			p.kinds = make(map[uint32]*kindState)
		}
		k = new(kindState)
		p.kinds[c.Kind] = k
	}
	k.usedAt, k.usual, k.longest = now, c.Usual, c.Longest
	p.dropVoidEvidence(k, now)
	switch l := &k.limit; {
	case l.state != open:
	case c.Computes:
		l.lower(firstComputing, fromCalls, 0, now)
	case p.pings.usable(), p.pings.answered == 0 && !p.pings.failing:
		l.value = 0
	case l.value == 0:
		first := firstUnpinged
		if p.pings.ineligible {
			first = firstForeign
		}
		*l = plainLimit{value: max(k.calls[ordinary], first), changedAt: now, neededAt: now}
	}
	return k
}

// laneOf returns the lane of a call that starts now.
func (p *Plain) laneOf(c *Call, k *kindState) lane {
	if k.calls[polling] < k.polls && (k.usual == 0 || k.usual > pollTime) && !k.holdsWorker {
		return polling
	}
	room := p.work[ordinary] / shortFactor
	isShort := c.Usual > 0 && !c.Computes && c.size()*time.Duration(p.calls[ordinary]) < room
	if isShort && p.work[short] < room && p.calls[short] < maxShort {
		return short
	}
	return ordinary
}

func (p *Plain) total() int { return p.calls[ordinary] + p.calls[short] }

// Admits reports whether a call may start now. Otherwise the caller must ask again within a fraction of a second.
func (p *Plain) Admits(c *Call, now time.Time) bool {
	p.review(now)
	k := p.kindOf(c, now)
	if p.pings.awaitsFirst(now) {
		return false
	}
	var full *plainLimit
	switch lane := p.laneOf(c, k); {
	case lane != short && k.limit.state != open && !k.limit.admits(k.kin()), lane == ordinary && !k.limit.admits(k.calls[ordinary]):
		full = &k.limit
	case lane != polling && !p.ceiling.admits(p.total()):
		full = &p.ceiling
	case lane == ordinary && !p.limit.admits(p.calls[ordinary]):
		full = &p.limit
	default:
		return true
	}
	if k.heldAt = now; full.state != open {
		p.heldAt = now
	}
	full.hold(p.patience(full, c, k), now)
	return false
}

// patience returns how long a limit that holds a call waits for evidence before it rises without any.
func (p *Plain) patience(full *plainLimit, c *Call, k *kindState) time.Duration {
	switch {
	case p.suspect, len(k.late) >= minLate && k.kin() > 0, c.Computes && c.Usual == 0:
		return memory
	case full == &p.limit && full.state == open && !p.pings.usable():
		return openPatience
	}
	return max(closedPatience, 2*c.Longest)
}

// Start records that a call is sent. The caller must call Done exactly once, and should then call NextPing.
func (p *Plain) Start(c *Call, now time.Time) {
	p.review(now)
	k := p.kindOf(c, now)
	c.kind, c.lane, c.index, c.sent, c.late = k, p.laneOf(c, k), len(p.running), now, false
	c.company, c.kin, c.total, c.ends, c.kinEnds = p.calls[ordinary], k.kin(), p.total(), p.ends, k.ends
	p.running, p.usedAt = append(p.running, c), now
	p.count(c, 1)
	p.failures.started(c, now)
	if c.lane == polling {
		c.ExpectedWork = 0
	}
}

func (p *Plain) count(c *Call, n int) {
	p.calls[c.lane] += n
	p.work[c.lane] += time.Duration(n) * min(c.size(), pollTime)
	c.kind.calls[c.lane] += n
}

// Done records the end of a call, and sets its Result.
func (p *Plain) Done(c *Call, s Sample, now time.Time) {
	last := len(p.running) - 1
	p.running[c.index], p.running[last].index = p.running[last], c.index
	p.running[last], p.running, p.usedAt = nil, p.running[:last], now
	p.count(c, -1)

	if until := now.Add(memory); s.RateLimited && until.After(p.pings.dueAt) { // pings would count against that limit
		p.pings.dueAt, p.pings.pausedUntil, p.pings.failing = until, until, true
	}
	took := now.Sub(c.sent)
	c.Result = Result{kinds.Measurement{Took: took, Company: max(c.total, c.kin)}, took}
	switch {
	case s.Failed:
		p.failed(c, s, now)
	case s.Outcome == Served:
		p.failures.served(c, now)
		p.ceiling.sawRoom(fromFailures, c.total, c.sent, now)
		p.judge(c, now)
	case c.late: // its client has left, but it has waited at least that long
		p.endedLate(c, now)
	}
	if limited := p.limit.state != open || c.kind.limit.state != open; c.late && !c.Result.Rebase && c.Result.Company > 1 {
		c.Result.Waited = limited || c.lane == short
	}
	switch c.lane {
	case short:
		p.shortEndedAt = now
	case polling:
		c.Result.Work, p.endedPoll, p.pollEndedAt = 0, c.kind, now
		c.kind.ends++
	default:
		c.kind.ends++
		p.ends++
	}
}

// InFlight returns the number of calls in flight.
func (p *Plain) InFlight() int { return len(p.running) }

// Slots returns the number of calls that may be in flight now, for estimates and for operators. Admits decides about a call.
func (p *Plain) Slots() int {
	free := max(p.limit.value, 1) - p.calls[ordinary]
	if p.limit.value == 0 {
		free = Initial
	}
	if p.ceiling.value > 0 {
		free = min(free, p.ceiling.value-p.total())
	}
	if k := p.bindingKind(); k != nil {
		free = min(free, k.limit.value-k.kin())
	}
	return max(len(p.running)+free, 1)
}

// bindingKind returns the kind that has a limit of its own and most of the ordinary calls, or nil.
func (p *Plain) bindingKind() *kindState {
	for _, k := range p.kinds {
		if k.limit.state != open && 2*k.calls[ordinary] > p.calls[ordinary] {
			return k
		}
	}
	return nil
}

// reviewInterval is the least time between two scans of the calls in flight.
const reviewInterval = 50 * time.Millisecond

// review applies what the passing of time shows.
func (p *Plain) review(now time.Time) {
	if now.Sub(p.reviewedAt) < reviewInterval {
		return
	}
	p.reviewedAt = now
	if p.limit.unused(now) {
		p.limit = plainLimit{value: Initial + 2*p.calls[ordinary], changedAt: now, neededAt: now}
	}
	if p.ceiling.unused(now) {
		p.ceiling = plainLimit{}
	}
	p.findLateCalls(now)
	p.suspect, p.callsLate = p.pings.lateInARow > 0, false
	for id, k := range p.kinds {
		if k.limit.unused(now) {
			k.limit = plainLimit{}
		}
		if k.calls == [lanes]int{} && now.Sub(k.usedAt) > memory {
			delete(p.kinds, id)
		}
		if k.suspect(now) {
			p.suspect, p.callsLate = true, p.callsLate || k.limit.state == open
		}
	}
	p.findPolls(now)
}

// reopen drops the evidence for a limit that has been lowered.
func (p *Plain) reopen(l *plainLimit, now time.Time) {
	switch {
	case l.state == open:
	case l == &p.limit:
		*l = plainLimit{value: max(l.value, Initial), changedAt: now, neededAt: now}
	default:
		*l = plainLimit{}
	}
}
