package congestion

import "time"

// reviewInterval is the least time between two scans of the calls in flight.
const reviewInterval = 50 * time.Millisecond

// verdict is what a source concludes.
type verdict uint8

const (
	inconclusive verdict = iota
	hasRoom
	isFull
	refuted // the source's earlier evidence was wrong
)

// evidence is a verdict. With isFull, no more than fits calls fit, and the limit must not rise for the time in rest.
type evidence struct {
	verdict verdict
	fits    int
	rest    time.Duration
}

// findings are the results of the latest review.
type findings struct {
	reviewedAt  time.Time
	suspect     bool          // pings or some kind were late
	callsLate   bool          // so was a kind without a limit of its own, which keeps the limit from rising
	queueStands bool          // some kind has been late for minLateTime
	lingering   int           // the ordinary calls that may yet turn out to be long polls
	tolerance   time.Duration // the wait in the backend that makes nothing late; see distrust
}

// review applies what the passing of time shows.
func (p *Plain) review(now time.Time) {
	if now.Sub(p.reviewedAt) < reviewInterval {
		return
	}
	p.findings = findings{reviewedAt: now, suspect: p.pings.lateInARow > 0}
	if now.Before(p.distrust.until) && !p.pings.busyFor(overloadTime) {
		p.tolerance = distrustedWait
	}
	if p.limit.unused(now) {
		p.limit = plainLimit{value: Initial + 2*p.calls[ordinary], changedAt: now, neededAt: now}
	}
	if p.ceiling.unused(now) {
		p.ceiling = plainLimit{}
	}
	for _, c := range p.running {
		p.reviewCall(c, now)
	}
	for id, k := range p.kinds {
		if p.reviewKind(k, now); now.Sub(k.usedAt) > memory {
			delete(p.kinds, id)
		}
	}
	// Holding a kind that only wastes work costs nobody a result.
	if k := p.busiestKind(); p.queueStands && k != nil && k.isWasted(now) {
		p.apply(evidence{verdict: isFull, fits: 1}, &k.limit, fromCalls, now)
	}
	if p.pings.showsNoLoad() {
		for _, c := range p.running {
			if p.polls.finds(c, now) {
				p.move(c, polling, c.reading)
			}
		}
	}
}

// reviewCall follows a call's client, and counts the call as late without waiting for its end.
func (p *Plain) reviewCall(c *Call, now time.Time) {
	k := c.kind
	k.usedAt = now
	k.lateness.noteHangUp(c)
	if waits := c.Reader.waiting.Load(); waits != c.reading {
		p.move(c, c.lane, waits)
	}
	if !c.late && !c.reading && p.isLate(c, now) && k.lateness.mark(c, now) {
		_, company, _ := p.blamed(c)
		p.applyLateCall(c, company, now)
	}
}

func (p *Plain) reviewKind(k *kindState, now time.Time) {
	if k.limit.unused(now) {
		k.limit = plainLimit{}
	}
	if k.lateness.suspect(now) {
		p.queueStands = p.queueStands || k.lateness.stands(p.lateAfter(k), now)
		p.suspect, p.callsLate = true, p.callsLate || k.limit.state == open
	}
	if k.usual == 0 || k.usual > pollTime/2 {
		p.lingering += k.calls[ordinary]
	}
}

// apply lowers or lifts a limit. It reports whether the limit now rests on the evidence.
func (p *Plain) apply(e evidence, l *plainLimit, by source, now time.Time) (lowered bool) {
	switch {
	case e.verdict == isFull:
		p.heldAt, lowered = now, l.lower(e.fits, by, e.rest, now)
	case e.verdict != refuted, l.state == open, l.by != by:
	case l == &p.limit && by == fromCalls: // an open limit would release the whole backlog before a call can be late again
		l.restore(Initial+2*min(l.value, p.calls[ordinary]), now)
		l.witness = nil
	case l == &p.limit:
		*l = plainLimit{value: max(l.value, Initial), changedAt: now, neededAt: now}
	default:
		*l = plainLimit{}
	}
	if lowered {
		// Supposed polls may be the cause: those of the late kind, or all if just one other call fits and pings cannot expose them.
		all := l == &p.limit && l.value == 1 && !p.pings.seesQueue
		p.revokePolls(all, func(k *kindState) bool { return l == &k.limit })
	}
	return lowered
}

// revokePolls makes long polls ordinary calls again. With all, it also forgets that the backend has had room.
func (p *Plain) revokePolls(all bool, of func(*kindState) bool) {
	for _, c := range p.running {
		if c.lane == polling && (all || of(c.kind)) {
			if c.kind.polls.expected = 0; all {
				p.polls.roomAt = time.Time{}
			}
			p.move(c, ordinary, c.reading)
		}
	}
}

// sawRoom records a call or ping that was on time. While others are late, it shows room only if it can meet their queue.
func (p *Plain) sawRoom(sent time.Time, seesQueue bool) {
	if !p.suspect || seesQueue {
		p.polls.sawRoom(sent)
	}
}

func (p *Plain) applyPing(e pingEvidence, now time.Time) {
	l, sent := &p.limit, p.pings.sent
	if e.unexplained && e.late {
		exposed := p.polls.expose(now.Add(-2*p.pings.best - jitter))
		p.revokePolls(false, func(k *kindState) bool { return k == exposed })
	}
	if e.verdict != hasRoom {
		p.apply(e.evidence, l, fromPings, now)
		return
	}
	p.sawRoom(sent.at, p.pings.seesQueue)
	switch {
	case sent.company < l.value, p.callsLate:
	case e.idle && (l.state == open || l.by == fromPings):
		l.raise(now)
	case l.state == open: // a small delay is weak evidence either way
		l.value += 1 + l.value/8
	default:
		l.sawRoom(fromPings, sent.company, sent.at, now)
	}
}
