package congestion

import (
	"slices"
	"time"
)

const (
	// Initial is the limit before any evidence.
	Initial = 8
	// highest keeps a limit finite at a backend that never saturates.
	highest = 1 << 16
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

// kindState is what one backend has shown about a kind of call.
type kindState struct {
	limit                    plainLimit
	calls                    [lanes]int // in flight
	ends, allEnds            int        // without and with the short calls
	usedAt, heldAt, servedAt time.Time
	// usual and longest are those of the latest Call. The calls in flight may have been sent before they were known.
	usual, longest time.Duration

	lateness lateness
	polls    kindPolls
	proof    proof
}

func (k *kindState) kin() int { return k.calls[ordinary] + k.calls[polling] }

// Plain limits the plain calls to one backend. The zero Plain is ready for use. It has three limits of one type, plainLimit:
//
//   - That of ordinary calls. Late pings and late calls lower it.
//   - One for each kind that is only in its own way, as behind a slow dependency.
//   - A ceiling on all calls but long polls, which failures lower.
//
// Short calls have room of their own. Long polls, and responses that wait for their readers, need none.
type Plain struct {
	limit, ceiling plainLimit
	kinds          map[uint32]*kindState

	running         []*Call
	calls           [lanes]int
	work            [lanes]time.Duration // the sum of the sizes of the calls in flight
	ends, shortEnds int                  // of ordinary and of short calls

	shortWork time.Duration // the sum of the sizes of the short calls that have ended

	pings    pings
	doubt    doubt
	adopted  adopted
	failures failures
	polls    polls
	proof    proof

	findings
	distrust distrust
	heldAt   time.Time // when evidence last lowered a limit or delayed a call
	usedAt   time.Time
}

func (p *Plain) useKind(id uint32, now time.Time) *kindState {
	k := p.kinds[id]
	if k == nil {
		if p.kinds == nil {
			p.kinds = make(map[uint32]*kindState)
		}
		k = new(kindState)
		p.kinds[id] = k
	}
	k.usedAt = now
	return k
}

func (p *Plain) kindOf(c *Call, now time.Time) *kindState {
	a := &p.adopted
	isPoll := a.resemblesPoll(c, now)
	if isPoll && c.Usual <= pollTime { // its own kind may still include pages, against whose duration a poll would be late
		k := p.useKind(peersPolls, now)
		k.polls.expected = a.Polls
		return k
	}
	k := p.useKind(c.Kind, now)
	if k.usual, k.longest = c.Usual, c.Longest; k.usual == 0 && a.covers(now) {
		k.usual, k.longest = a.Longest, a.Longest
	}
	if isPoll {
		k.polls.expected = max(k.polls.expected, a.Polls)
	}
	p.dropVoidEvidence(k, now)
	switch l := &k.limit; {
	case l.state != open:
	case c.Computes:
		l.lower(firstComputing, fromCalls, 0, now)
	case p.pings.usable(), p.pings.untried():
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
	if k.expectsPoll() {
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

func (p *Plain) shortSize() time.Duration {
	return p.work[short] / time.Duration(max(p.calls[short], 1))
}

// Admits reports whether a call may start now. Otherwise the caller must ask again within a fraction of a second.
func (p *Plain) Admits(c *Call, now time.Time) bool {
	p.review(now)
	k := p.kindOf(c, now)
	if p.pings.awaitsFirst(now) {
		return false
	}
	if p.doubt.holds(k, now) {
		p.heldAt = now
		return p.doubt.trial && k.kin() == 0
	}
	var full *plainLimit
	switch lane := p.laneOf(c, k); {
	case p.kindIsFull(c, k, lane):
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
	full.hold(p.patience(full, c, k, now), now)
	return false
}

// kindIsFull reports whether the limit of a call's kind holds it. Fetches of other repositories may exceed it a little, because theirs may
// be small.
func (p *Plain) kindIsFull(c *Call, k *kindState, lane lane) bool {
	switch {
	case k.limit.state == open:
		return lane == ordinary && !k.limit.admits(k.calls[ordinary])
	case lane == short, k.limit.admits(k.kin()):
		return false
	case c.Computes && k.limit.admits(k.kin()-firstComputing):
		return slices.ContainsFunc(p.running, func(other *Call) bool { return other.kind == k && other.URL.ID == c.URL.ID })
	}
	return true
}

// patience returns how long a limit that holds a call waits for evidence before it rises without any.
func (p *Plain) patience(full *plainLimit, c *Call, k *kindState, now time.Time) time.Duration {
	switch {
	case full == &p.limit && full.value < fewCalls && p.doubt.remeasures(now): // its first calls may be long ones
		return PingTimeout
	case p.suspect, c.Computes && c.Usual == 0, full == &k.limit && k.lateness.wasted >= minLate:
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
	c.shortWork, c.halfAhead = p.shortWork, k.allEnds+(c.kin+k.calls[short]+1)/2
	p.running, p.usedAt = append(p.running, c), now
	p.count(c, 1)
	k.lateness.promptShare *= 1 - 1.0/shareCalls
	p.failures.started(c, now)
	p.doubt.trial = p.doubt.trial && !p.doubt.holds(k, now)
	if c.lane == polling {
		c.ExpectedWork = 0
	}
}

func (p *Plain) count(c *Call, n int) {
	c.exempt.Store(c.reading || c.lane == polling)
	if !c.reading {
		p.calls[c.lane] += n
		p.work[c.lane] += time.Duration(n) * min(c.size(), pollTime)
		c.kind.calls[c.lane] += n
	}
}

// move changes how a call in flight counts.
func (p *Plain) move(c *Call, to lane, reading bool) {
	p.count(c, -1)
	c.lane, c.reading = to, reading
	p.count(c, 1)
}

// Done records the end of a call, and sets its Result.
func (p *Plain) Done(c *Call, o Outcome, now time.Time) {
	last := len(p.running) - 1
	p.running[c.index], p.running[last].index = p.running[last], c.index
	p.running[last], p.running, p.usedAt = nil, p.running[:last], now
	p.count(c, -1)

	c.Result = Result{Work: c.took(now)}
	c.Result.Took, c.Result.Company = c.Result.Work, max(c.total, c.kin)
	p.judge(c, o, now)
	c.Result.MayBePoll = p.mayBeLeftPoll(c)
	if limited := p.limit.state != open || c.kind.limit.state != open; c.late && !c.Result.Rebase && c.Result.Company > 1 {
		c.Result.Waited = limited || c.lane == short
	}
	p.doubt.correct(c)
	if c.lane != polling && p.adopted.covers(c.sent) { // or a wait behind the peer's calls would become the usual duration
		c.Result.Took = min(c.Result.Took, p.adopted.Longest)
	}
	c.kind.allEnds++
	switch c.lane {
	case short:
		p.shortEnds++
		p.shortWork += c.size()
	case polling:
		c.Result.Work = 0
		p.polls.ended(c.kind, now)
		c.kind.ends++
	default:
		c.kind.ends++
		p.ends++
	}
}

// NextPing returns the ping that is due, if any: while a limit is in use or calls are late, and for the first calls.
func (p *Plain) NextPing(now time.Time) (_ Ping, due bool) {
	if len(p.running) == 0 && !p.doubt.drains(now) {
		return Ping{}, false
	}
	loaded := !p.limit.admits(p.calls[ordinary]) || p.suspect || p.doubts() || now.Sub(p.heldAt) < time.Second
	return p.pings.next(loaded, now)
}

// Sending records that the Delay of a Ping is over.
func (p *Plain) Sending(now time.Time) { p.pings.sent, p.doubt.quickest = p.snapshot(now), 0 }

// Pinged records the result of a Ping. The caller must then call NextPing.
func (p *Plain) Pinged(r PingResult, now time.Time) {
	p.applyPing(p.pings.record(r, p.snapshot(now)), now)
	p.reviewDoubt(r.Took, now)
	p.review(now)
}

func (p *Plain) snapshot(now time.Time) snapshot {
	capacity := p.calls[ordinary]
	if now.Sub(p.heldAt) > memory { // or a burst at an idle backend would wait long for its first ping
		capacity = max(capacity, Initial)
	}
	return snapshot{
		at: now, company: p.calls[ordinary], total: p.total(), ends: p.ends, shortEnds: p.shortEnds, shortWork: p.shortWork,
		shortSize: p.shortSize(), capacity: capacity, lowered: p.limit.state != open, byPings: p.limit.by == fromPings,
		distrusted: p.tolerance > 0,
	}
}
