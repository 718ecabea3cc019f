package congestion

import "time"

// A ping is a trivial request to the backend, which shows a queue sooner than real calls do. The manual calls it a probe.

const (
	// PingTimeout is how long the sender of a ping waits for the response.
	PingTimeout = 2 * time.Second
	// slowPing is the time without load from which pings are no evidence.
	slowPing = 100 * time.Millisecond
	// jitter is the delay of a ping at a backend with an idle worker and an idle processor.
	jitter = 3 * time.Millisecond
	// standingTime is how long the backend must stay busy before late pings lower a limit for the first time.
	standingTime = 2 * time.Second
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

// snapshot is the state of a Plain when a ping is sent or answered.
type snapshot struct {
	at              time.Time
	company, total  int // the ordinary calls in flight, and all but polls
	capacity        int // the calls that the backend is assumed to serve at once
	ends, shortEnds int
	shortWork       time.Duration
	shortSize       time.Duration // the mean of the short calls in flight
	lowered         bool
	distrusted      bool
	byPings         bool // pings have lowered the limit
}

type pingEvidence struct {
	evidence
	idle        bool // neither it nor the previous one was delayed; a busy processor answers single pings promptly
	late        bool // but answered within PingTimeout
	unexplained bool // it was delayed although no call ended meanwhile
}

type pings struct {
	best            time.Duration // the shortest
	noise           time.Duration // the delay that pings have even without load
	slack           time.Duration // how much the node's own delays may add to a duration
	delayed         uint8         // a bit for each of the latest; see pingEvidence.idle
	unexplained     uint8         // likewise for the late ones with pingEvidence.unexplained; see showsNoLoad
	lateInARow      int
	endsAtFirstLate int       // Plain.ends when the first of those was sent
	idleAt          time.Time // of the latest ping that was not delayed at all
	relief          relief
	seesQueue       bool // pings have been late enough to lower the limit
	answered        int
	failing         bool // the latest was not answered
	ineligible      bool

	open                        bool // a Ping has no result yet
	sent                        snapshot
	firstAt, dueAt, pausedUntil time.Time
}

// usable reports whether pings show the backend's load.
func (g *pings) usable() bool {
	return g.best > 0 && g.best < slowPing && !g.failing
}

func (g *pings) untried() bool { return g.answered == 0 && !g.failing }

// showsNoLoad reports whether lingering calls may be long polls. Calls that share a processor linger too, and some pings pass them
// promptly. But one of the latest four is then late without a reason, whereas a wait for a worker ends with a call.
func (g *pings) showsNoLoad() bool {
	return g.lateInARow == 0 && (!g.usable() || g.unexplained&0b1111 == 0)
}

// busyFor reports whether no ping has found the backend idle for the given time. A backend with room has queues too, but they drain.
func (g *pings) busyFor(d time.Duration) bool { return g.usable() && g.sent.at.Sub(g.idleAt) >= d }

// awaitsFirst reports whether calls wait for the very first ping, which must not queue behind a burst of them.
func (g *pings) awaitsFirst(now time.Time) bool { return g.untried() && now.Sub(g.firstAt) < slowPing }

func (g *pings) next(loaded bool, now time.Time) (_ Ping, due bool) {
	unmeasured := g.answered < firstPings && !g.failing || now.Sub(g.sent.at) > memory
	if g.open || !loaded && (!unmeasured || now.Before(g.dueAt)) {
		return Ping{}, false
	}
	const maxDelay = time.Second // the node's own delays are measured that often
	if g.open = true; g.firstAt.IsZero() {
		g.firstAt = now
	}
	ping := Ping{Delay: min(g.dueAt.Sub(now), maxDelay), Send: g.dueAt.Sub(now) <= maxDelay}
	if now.Sub(g.sent.at) > 2*PingTimeout { // the backend may have been idle meanwhile
		g.idleAt = now
	}
	if loaded {
		ping.Delay = max(ping.Delay, pingDelay)
	}
	return ping, true
}

func (g *pings) pause(until time.Time) {
	if until.After(g.dueAt) {
		g.dueAt, g.pausedUntil, g.failing = until, until, true
	}
}

// record returns the evidence of a ping, and sets when the next is due.
func (g *pings) record(r PingResult, now snapshot) (e pingEvidence) {
	const wakeUps = 4 // of a call, each of which may wait for a CPU
	g.open, g.slack = false, wakeUps*r.Lag
	switch {
	case r.Took > 0:
		if g.best == 0 || r.Took < g.best {
			g.best = r.Took
		}
		g.answered++
		g.failing, g.ineligible = false, false
		e = g.judge(r.Took, now)
		least := pingDelay
		if now.lowered {
			least *= 4
		}
		g.dueAt = now.at.Add(max(least, pingShare*g.best/time.Duration(max(now.capacity, 1))))
	case g.sent.at.Before(g.dueAt): // it was not sent
	case r.RateLimited:
		g.pausedUntil = now.at.Add(rateLimitPause)
	case r.Ineligible:
		g.failing, g.ineligible, g.dueAt = true, true, now.at.Add(memory)
	default:
		g.failing, g.lateInARow, g.dueAt = true, 0, now.at.Add(time.Second)
	}
	if now.at.Before(g.pausedUntil) {
		g.failing, g.lateInARow, g.dueAt = true, 0, g.pausedUntil
	}
	return e
}

// smallDelay returns the delay that the pinged page may have by itself. The more work it does, the more it varies.
func (g *pings) smallDelay() time.Duration {
	const noWork, factor, most = 2 * time.Millisecond, 64, 200 * time.Millisecond
	return min(factor*(g.best-noWork), most)
}

// delayOf returns how much of a ping's time may have been a wait. It learns the noise from pings that no lower limit would have helped:
// they had little company, and did not wait for its end.
func (g *pings) delayOf(took time.Duration, now snapshot) time.Duration {
	const fading = 64
	delay, ends := took-2*g.best-g.slack, now.ends-g.sent.ends
	if delay <= jitter {
		g.noise -= g.noise / fading
	} else if max(g.sent.company, now.company) <= fewCalls && (ends == 0 || ends > g.sent.company) {
		g.noise = max(g.noise, delay)
	}
	g.noise = min(g.noise, max(g.smallDelay()-leastDelay, 0))
	return delay - g.noise
}

func (g *pings) judge(took time.Duration, now snapshot) (e pingEvidence) {
	delay := g.delayOf(took, now)
	e.unexplained = delay > jitter && now.ends == g.sent.ends && now.shortEnds == g.sent.shortEnds
	if g.unexplained <<= 1; e.unexplained && delay > leastDelay {
		g.unexplained |= 1
	}
	if g.delayed <<= 1; delay > jitter {
		g.delayed |= 1
	} else {
		g.idleAt = now.at
	}
	switch {
	case !g.usable():
		g.lateInARow = 0
	case delay <= leastDelay, delay+g.noise <= g.smallDelay() && !now.byPings:
		g.lateInARow, g.relief, e.verdict = 0, relief{}, hasRoom
		e.idle = g.delayed&0b11 == 0 || now.distrusted && delay <= jitter
	case g.slowByItself(took, now):
		g.best, g.lateInARow, g.relief, g.seesQueue, e.verdict = took, 0, relief{}, false, refuted
	default:
		if g.lateInARow++; g.lateInARow == 1 {
			g.endsAtFirstLate = g.sent.ends
		}
		e.evidence, e.late = g.queue(took, e.unexplained, now), took < PingTimeout
	}
	return e
}

// slowByItself reports whether pings stay late with far less company, with none, or although no call ends to free a worker.
func (g *pings) slowByItself(took time.Duration, now snapshot) bool {
	const many = 50
	if g.sent.total == 0 && g.lateInARow >= minLate {
		return true
	}
	noEnds := g.lateInARow >= many && now.ends == g.endsAtFirstLate
	return took < PingTimeout && (g.relief.isAbsent(g.sent.company, g.sent.total, took, farLess) || noEnds)
}

// queue returns the evidence of a late ping.
func (g *pings) queue(took time.Duration, unexplained bool, now snapshot) evidence {
	// One late ping may have met a pause of the backend.
	mayPass := g.lateInARow == 1 || !unexplained && !g.busyFor(standingTime)
	ends := now.ends - g.sent.ends
	behindShort := shortCallsExplain(took-g.best, now.shortWork-g.sent.shortWork, now.shortSize, g.sent.company)
	if g.sent.company <= 1 || behindShort || ends == 0 && !unexplained || mayPass && !now.lowered || now.distrusted {
		return evidence{}
	}
	if g.seesQueue = true; ends == 0 { // it has shared a processor with the calls, or they are long
		return evidence{verdict: isFull, fits: g.sent.company * 4 / 5}
	}
	return evidence{verdict: isFull, fits: fitting(g.sent.company, ends, took, g.best)}
}
