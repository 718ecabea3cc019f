package congestion

import "time"

// judge applies the evidence of a call that has ended.
func (p *Plain) judge(c *Call, o Outcome, now time.Time) {
	c.kind.lateness.noteHangUp(c)
	if o == RateLimited { // pings would count against that limit
		p.pings.pause(now.Add(memory))
	}
	switch {
	case o == Broke && p.failures.isCrash(c, p.running):
		p.apply(p.failures.crashed(now), &p.ceiling, fromFailures, now)
	case o == Failed, o == RateLimited, o == Broke:
		p.apply(p.failures.failed(c, p.ceiling.state, now), &p.ceiling, fromFailures, now)
	case o == Served && !c.gone:
		c.kind.servedAt = now
		p.failures.served(c, now)
		p.doubt.served(c.Result.Took)
		p.ceiling.sawRoom(fromFailures, c.total, c.sent, now)
		p.prove(c, now)
		p.judgeDuration(c, now)
	case c.late: // its client has left, but it has waited at least that long
		p.endedLate(c, now)
	}
}

// lateAfter returns the duration beyond which a call is late. A node that lacks CPU time makes every call look slower.
func (p *Plain) lateAfter(k *kindState) time.Duration {
	return k.longest + k.longest/4 + leastDelay + p.pings.slack + p.tolerance
}

func (p *Plain) isLate(c *Call, now time.Time) bool {
	return c.kind.usual > 0 && c.took(now) > p.lateAfter(c.kind)
}

// blamed returns the limit that a late call speaks against, with its company there and the calls that have ended since it was sent. A
// kind that made up most of its own company gets a limit of its own.
func (p *Plain) blamed(c *Call) (_ *plainLimit, company, ends int) {
	if c.isOwnCompany() {
		return &c.kind.limit, c.kin, c.kind.ends - c.kinEnds
	}
	return &p.limit, c.company, p.ends - c.ends
}

func (c *Call) isOwnCompany() bool {
	return c.lane != short && (3*c.kin > 2*c.company || c.kind.limit.state != open)
}

func (p *Plain) judgeDuration(c *Call, now time.Time) {
	if !p.isLate(c, now) {
		p.onTime(c, now)
		return
	}
	k := c.kind
	limit, _, _ := p.blamed(c)
	unheld := limit == &k.limit && p.limit.state == open && now.Sub(k.heldAt) > pollTime
	// A call behind those of a peer is late even without company, which refutes nothing.
	if c.Result.Rebase = k.lateness.mark(c, now) && !p.adopted.covers(c.sent) && k.lateness.slowByItself(c, unheld, now); c.Result.Rebase {
		p.apply(evidence{verdict: refuted}, limit, fromCalls, now)
	} else {
		p.endedLate(c, now)
	}
}

func (p *Plain) endedLate(c *Call, now time.Time) {
	if l := &c.kind.lateness; l.mark(c, now) {
		_, company, ends := p.blamed(c)
		p.applyLateCall(c, l.mostFitting(fitting(company, ends, c.Result.Took, c.kind.usual)), now)
	}
}

func (p *Plain) applyLateCall(c *Call, fits int, now time.Time) {
	if c.lane == short && shortCallsExplain(c.took(now)-c.kind.usual, p.shortWork-c.shortWork, p.shortSize(), c.company) {
		return
	}
	limit, _, _ := p.blamed(c)
	lateAfter := p.lateAfter(c.kind)
	if !c.kind.lateness.stands(lateAfter, now) {
		return
	}
	c.kind.lateness.seesQueue = true
	e := evidence{verdict: isFull, fits: fits}
	if c.lane != short { // its own duration blurs the wait, so a margin keeps the backend busy
		e.fits, e.rest = fits+1+fits/8, restAfterQueue
	}
	if p.apply(e, limit, fromCalls, now) {
		limit.witness, limit.lateAfter = c.kind, lateAfter
	}
}

// dropVoidEvidence lifts the limits that a kind has lowered, if it has since proved to be far slower by itself.
func (p *Plain) dropVoidEvidence(k *kindState, now time.Time) {
	for _, l := range [...]*plainLimit{&k.limit, &p.limit} {
		if l.witness == k && k.longest > 2*l.lateAfter {
			p.apply(evidence{verdict: refuted}, l, fromCalls, now)
		}
	}
}

func (p *Plain) onTime(c *Call, now time.Time) {
	k := c.kind
	k.lateness.onTime(c)
	if c.Usual > 0 && c.Result.Took < pollTime {
		p.sawRoom(c.sent, k.lateness.seesQueue)
	}
	if c.lane == short { // like a ping
		if k == p.limit.witness && p.limit.by == fromCalls && c.company >= p.limit.value && !p.callsLate {
			p.limit.raise(now)
		}
		return
	}
	if c.Computes {
		if e := k.lateness.sharedProcessor(c); e.verdict != hasRoom {
			p.apply(e, &k.limit, fromCalls, now)
			return
		}
	}
	k.limit.sawRoom(fromCalls, c.kin, c.sent, now)
	if pingsLate := p.limit.state == open && p.pings.lateInARow > 0; c.lane == ordinary && !p.callsLate && !pingsLate {
		p.limit.sawRoom(fromCalls, c.company, c.sent, now)
	}
}
