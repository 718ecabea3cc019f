package adaptive

import "time"

// A ping is a trivial request to the backend, which shows a queue sooner than real calls do. The manual calls it a probe, which in this
// package means a limit under test.

const (
	// PingTimeout is how long the sender of a ping waits for the response.
	PingTimeout = 2 * time.Second
	// slowPing is the time without load from which pings are no evidence.
	slowPing = 100 * time.Millisecond
	// jitter is the delay of a ping at a backend with an idle worker and an idle processor.
	jitter = 3 * time.Millisecond
	// firstPings are sent even without load, because a backend's very first response may be slow.
	firstPings = 3
	// Pings may use 1/pingShare of the backend's capacity. They are at least pingDelay apart, which lets the calls that have just started
	// arrive first, and four times that once the limit has been lowered.
	pingShare, pingDelay = 50, 25 * time.Millisecond
	// rateLimitPause is how long pings stop after one has met a rate limit.
	rateLimitPause = time.Hour
)

// Ping tells the caller to wait for Delay, to call Sending, to ping the backend if Send is set, and then to call Pinged.
type Ping struct {
	Delay time.Duration
	Send  bool
}

// PingResult is the result of a Ping.
type PingResult struct {
	// Took is the time until the response, or PingTimeout. It is 0 if the ping was not sent, or has failed.
	Took time.Duration
	// Lag is the longest time for which the node has waited for a CPU meanwhile.
	Lag         time.Duration
	RateLimited bool
	// Ineligible means that the backend must not get pings.
	Ineligible bool
}

type pings struct {
	lateness
	best            time.Duration // the shortest
	slack           time.Duration // how much the node's own delays may add to a duration
	delayed         uint8         // a bit for each of the latest; see strained
	unexplained     uint8         // likewise for those that were delayed although no call ended meanwhile; see lacksProcessor
	lateInARow      int
	endsAtFirstLate int // Plain.ends when the first of those was sent
	answered        int
	failing         bool // the latest was not answered
	ineligible      bool

	open                 bool // a Ping has no result yet
	firstAt, sent, dueAt time.Time
	pausedUntil          time.Time
	company, total, ends int // at sent: the ordinary calls in flight, all but polls, and Plain.ends
}

// usable reports whether pings show the backend's load.
func (g *pings) usable() bool { return g.best > 0 && g.best < slowPing && !g.failing }

// strained reports whether either of the latest two pings was delayed at all. A backend without an idle processor answers some pings promptly.
func (g *pings) strained() bool { return g.delayed&0b11 != 0 }

// lacksProcessor reports whether one of the latest four pings has shared a processor with the calls. A wait for a worker ends with a call.
func (g *pings) lacksProcessor() bool { return g.usable() && g.unexplained&0b1111 != 0 }

// awaitsFirst reports whether calls wait for the very first ping, which must not queue behind a burst of them.
func (g *pings) awaitsFirst(now time.Time) bool {
	return g.answered == 0 && !g.failing && now.Sub(g.firstAt) < slowPing
}

// Ineligible reports whether the backend has turned out to be one that must not get pings.
func (p *Plain) Ineligible() bool { return p.pings.ineligible }

func (p *Plain) full() bool { return !p.limit.admits(p.calls[ordinary]) }

// NextPing returns the ping that is due, if any: while a limit is in use or calls are late, and for the first calls.
func (p *Plain) NextPing(now time.Time) (_ Ping, due bool) {
	g := &p.pings
	if g.open || len(p.running) == 0 {
		return Ping{}, false
	}
	loaded := p.full() || p.suspect || now.Sub(p.heldAt) < time.Second
	unmeasured := g.answered < firstPings && !g.failing || now.Sub(g.sent) > memory
	if !loaded && (!unmeasured || now.Before(g.dueAt)) {
		return Ping{}, false
	}
	const maxDelay = time.Second // the node's own delays are measured that often
	if g.open = true; g.firstAt.IsZero() {
		g.firstAt = now
	}
	ping := Ping{Delay: min(g.dueAt.Sub(now), maxDelay), Send: g.dueAt.Sub(now) <= maxDelay}
	if loaded {
		ping.Delay = max(ping.Delay, pingDelay)
	}
	return ping, true
}

// Sending records that the Delay of a Ping is over.
func (p *Plain) Sending(now time.Time) {
	g := &p.pings
	g.sent, g.company, g.total, g.ends = now, p.calls[ordinary], p.total(), p.ends
}

// Pinged records the result of a Ping. The caller must then call NextPing.
func (p *Plain) Pinged(r PingResult, now time.Time) {
	const wakeUps = 4 // of a call, each of which may wait for a CPU
	g := &p.pings
	g.open, g.slack = false, wakeUps*r.Lag
	switch {
	case r.Took > 0:
		if g.best == 0 || r.Took < g.best {
			g.best = r.Took
		}
		g.answered++
		g.failing, g.ineligible = false, false
		p.judgePing(r.Took, now)
		least := pingDelay
		if p.limit.state != open {
			least *= 4
		}
		g.dueAt = now.Add(max(least, pingShare*g.best/time.Duration(max(p.calls[ordinary], 1))))
	case g.sent.Before(g.dueAt): // it was not sent
	case r.RateLimited:
		g.pausedUntil = now.Add(rateLimitPause)
	case r.Ineligible:
		g.failing, g.ineligible, g.dueAt = true, true, now.Add(memory)
	default:
		g.failing, g.lateInARow, g.dueAt = true, 0, now.Add(time.Second)
	}
	if now.Before(g.pausedUntil) {
		g.failing, g.lateInARow, g.dueAt = true, 0, g.pausedUntil
	}
	p.review(now)
}

// pingIsSlowByItself reports whether pings stay late with far less company, with none, or although no call ends to free a worker.
func (p *Plain) pingIsSlowByItself(took time.Duration) bool {
	const many = 50
	g := &p.pings
	if g.total == 0 && g.lateInARow >= minLate {
		return true
	}
	return took < PingTimeout && (g.refutes(load{g.company, g.total, took}) || g.lateInARow >= many && p.ends == g.endsAtFirstLate)
}

// judgePing applies the evidence of a ping that was answered.
func (p *Plain) judgePing(took time.Duration, now time.Time) {
	g, limit := &p.pings, &p.limit
	delayed, noneEnded := took > 2*g.best+jitter+g.slack, p.ends == g.ends && p.shortEndedAt.Before(g.sent)
	if g.unexplained <<= 1; delayed && noneEnded {
		g.unexplained |= 1
	}
	switch {
	case !g.usable():
		g.lateInARow = 0
	case took <= 2*g.best+leastDelay+g.slack:
		g.onTime(g.sent, g.company)
		g.lateInARow = 0
		p.sawRoom(&g.lateness, g.sent)
		if g.delayed <<= 1; delayed {
			g.delayed |= 1
		}
		showsRoom := limit.state == open && !(delayed && noneEnded) || limit.by == fromPings && !g.strained()
		if g.company >= limit.value && !p.callsLate && showsRoom {
			limit.raise(now)
		}
	case p.pingIsSlowByItself(took):
		g.best, g.lateInARow, g.lateness = took, 0, lateness{}
		if limit.by == fromPings {
			p.reopen(limit, now)
		}
	default:
		g.delayed = g.delayed<<1 | 1
		if g.lateInARow++; g.lateInARow == 1 {
			g.endsAtFirstLate = g.ends
		}
		if noneEnded && took < PingTimeout {
			p.exposePolls(now)
		}
		if g.company <= 1 || limit.state == open && g.lateInARow == 1 { // one late ping may have met a pause of the backend
			return
		}
		fits := fitting(g.company, p.ends-g.ends, took, g.best)
		switch {
		case p.ends > g.ends:
		case p.shortEndedAt.After(g.sent): // it has waited only for short calls
			return
		default: // it has shared a processor with the calls, or they are long
			fits = g.company * 4 / 5
		}
		if g.lateInARow == 1 { // calls that end together overstate the queue
			fits = max(fits, min(g.promptKin+1, g.company))
		}
		if limit.lower(fits, fromPings, 0, now) {
			p.doubtPolls(limit)
		}
		p.heldAt, g.seesQueue = now, true
	}
}
