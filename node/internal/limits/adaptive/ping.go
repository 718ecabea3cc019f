package adaptive

import (
	"cmp"
	"math/bits"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/timeshare"
)

// A ping is a trivial request to the backend. The manual calls it a probe, which in this package means a limit under test.
const (
	// PingTimeout is how long the sender of a ping waits for the response.
	PingTimeout = 2 * time.Second
	// A ping is late if it takes twice its usual time plus lateness. Up to jitter, the backend is not suspected at all.
	jitter, lateness = 10 * time.Millisecond, 40 * time.Millisecond
	// Calls that are shorter than quickCall are never held.
	quickCall = 25 * time.Millisecond
	// firstPings are sent even without load, because a backend's very first response may be slow.
	firstPings = 3
	// A machine without spare CPU time delays most pings by more than strainDelay. That may be the backend's machine or the node's, so
	// the limit still rises, but only once in strainedInterval. Real calls can then show a slowdown first.
	strainDelay, strainedInterval = 2 * time.Millisecond, 500 * time.Millisecond
	// pingDelay lets the calls that have just started reach the backend first.
	pingDelay = 25 * time.Millisecond
	// slowInterval is the time between pings while the limit has room, and between increases while no ping can be sent.
	slowInterval = time.Second
	// Pings may use 1/pingShare of the time, and save up for pingSavings. That is at most 2 % of any three minutes.
	pingShare, pingSavings = 60, 36 * time.Second
	// rateLimitPause is how long pings stop after one has met a rate limit.
	rateLimitPause = time.Hour
	// A ping that waits for longWait shows that light users need an idle worker. They keep it for idleFactor times as long.
	longWait, idleFactor = 500 * time.Millisecond, 20
)

// Ping tells the caller to wait for Delay, to ping the backend if Send is set, and then to call Pinged.
type Ping struct {
	Delay time.Duration
	Send  bool
}

// PingResult is the result of a Ping. The zero value means that it was not sent, or has failed.
type PingResult struct {
	// Took is the time until the response, or PingTimeout. Lag is how much of it the node may have waited for a CPU.
	Took, Lag   time.Duration
	RateLimited bool
	// Ineligible means that the backend must not get pings.
	Ineligible bool
}

// pings is the limit that follows from pings.
type pings struct {
	limit, step int // 0 means Initial

	best time.Duration // the shortest ping, or 0 while all may have waited in a queue
	// tolerated replaces best after pings have stayed late although calls were held.
	tolerated time.Duration
	leastLate time.Duration // the shortest of the late pings in a row, or 0
	firstLate latePing      // the first of those
	timedOut  bool          // one of those has timed out
	loweredAt time.Time     // when the limit last fell
	raisedAt  time.Time     // slow increases count from here
	delayed   uint16        // one bit for each of the latest pings; see strainDelay
	// The limit stays below busyAt until busyUntil; see longWait.
	busyAt    int
	busyUntil time.Time

	paidUntil, pausedUntil time.Time // see pingShare and rateLimitPause
	sent, paid             int       // a ping is paid for once its cost is known
	ineligible             bool
	round                  pingRound
}

// latePing is a late ping, and the state in which it found the limit.
type latePing struct {
	took            time.Duration
	at, loweredAt   time.Time
	inFlight, limit int
}

// pingRound is what has happened since the latest Ping was issued.
type pingRound struct {
	open             bool // its result is outstanding
	issuedAt, sendAt time.Time
	inFlight         int // at issuedAt
	full             bool
	ended            int
	overtaken        bool // a call that started after the ping has been served
}

// queued reports whether a ping may have waited for a worker. It is then answered when a call ends, and before any later call.
func (r *pingRound) queued(took time.Duration) bool {
	return !r.overtaken && (r.ended > 0 || took >= PingTimeout)
}

// callsWithin reports whether calls take less than d on average, by Little's law.
func (r *pingRound) callsWithin(d time.Duration, now time.Time) bool {
	return time.Duration(max(r.inFlight, Initial))*now.Sub(r.issuedAt) < time.Duration(r.ended)*d
}

// allowed returns twice the usual time of a ping.
func (g *pings) allowed() time.Duration { return 2 * max(g.best, g.tolerated) }

func (g *pings) mostlyDelayed() bool { return bits.OnesCount16(g.delayed&0xff) > 5 }

// strained reports whether the latest two pings were delayed, or most of the latest eight.
func (g *pings) strained() bool { return g.delayed&0b11 == 0b11 || g.mostlyDelayed() }

func (g *pings) value() int { return cmp.Or(g.limit, Initial) }

// observe records the end of a call.
func (g *pings) observe(t Ticket, s Sample, now time.Time) {
	if s.Outcome == Served && t.started.After(g.round.sendAt) {
		g.round.overtaken = true
	}
	if t.inFlight > 0 {
		g.round.ended++
	}
	if s.RateLimited && g.pausedUntil.Sub(now) < memory {
		g.pausedUntil = now.Add(memory)
	}
}

// Ineligible reports whether the backend has turned out to be one that must not get pings.
func (p *Plain) Ineligible() bool { return p.pings.ineligible }

// NextPing returns the ping that is due, if any. The first calls cause some, which measure the backend without load.
func (p *Plain) NextPing(now time.Time) (_ Ping, due bool) {
	g, inFlight := &p.pings, p.search.inFlight
	if g.round.open || inFlight == 0 {
		return Ping{}, false
	}
	since, unpaid := now.Sub(g.round.issuedAt), g.paidUntil.Sub(now)
	ping := Ping{Send: unpaid <= slowInterval && !now.Before(g.pausedUntil)}
	switch quiet := inFlight < Initial && since < memory && g.sent >= firstPings; {
	case !p.full() && (quiet || since < slowInterval || unpaid > 0 || !ping.Send):
		return Ping{}, false
	case !ping.Send, p.Searching() && p.search.Value() < g.value():
		ping.Delay = slowInterval
	case p.full():
		ping.Delay = max(pingDelay, unpaid)
	}
	g.round = pingRound{open: true, issuedAt: now, sendAt: now.Add(ping.Delay), inFlight: inFlight, full: inFlight >= g.value()-1}
	return ping, true
}

// Pinged records the result of a Ping, and may change Slots. The caller must then call NextPing.
func (p *Plain) Pinged(r PingResult, now time.Time) {
	g := &p.pings
	if r.Took > 0 && p.isBest(r.Took) {
		g.best = r.Took
	}
	g.account(r, now)
	if r.Ineligible && p.endedAt.IsZero() { // the first calls get stallTime to end
		p.endedAt = now
	}
	p.searchIfPingsCannotLimit(now)
	switch excess := r.Took - r.Lag - g.allowed(); {
	case g.round.callsWithin(quickCall, now):
		p.raise(now)
	case r.Took == 0: // without a ping, only recent evidence holds calls
		if now.Sub(g.loweredAt) > memory || now.Sub(p.endedAt) > stallTime {
			p.raise(now)
		}
	case excess < lateness, g.round.callsWithin(timeshare.ShortCall, now):
		g.tolerated -= max(g.tolerated-r.Took, 0) / smoothing
		p.notLate(excess, now)
	case g.leastLate > 0:
		g.leastLate, g.timedOut = min(g.leastLate, r.Took), g.timedOut || r.Took >= PingTimeout
		p.lower(r.Took, now)
	default: // a single late ping may have met a pause of the backend
		g.leastLate, g.timedOut = r.Took, r.Took >= PingTimeout
		g.firstLate = latePing{r.Took, now, g.loweredAt, max(g.round.inFlight, p.search.inFlight), g.value()}
	}
}

// isBest reports whether a ping gives a better estimate of the time without load. A node may start under load.
func (p *Plain) isBest(took time.Duration) bool {
	g := &p.pings
	if g.best > 0 {
		return took < g.best
	}
	idle := max(g.round.inFlight, p.search.inFlight) <= 1
	return idle || took < jitter || took < longWait && !g.round.queued(took)
}

// account decides when the next ping may be sent. A ping costs its duration without the wait in the backend's queue.
func (g *pings) account(r PingResult, now time.Time) {
	g.round.open = false
	g.ineligible = r.Ineligible || g.ineligible && r.Took == 0
	switch {
	case r.RateLimited:
		g.pausedUntil = now.Add(rateLimitPause)
	case r.Ineligible:
		g.pausedUntil = now.Add(memory)
	case r.Took > 0:
		if g.delayed <<= 1; r.Took > g.allowed()+strainDelay || r.Lag > strainDelay {
			g.delayed |= 1
		}
		cost := min(max(r.Took-r.Lag, strainDelay), max(g.best, g.tolerated))
		if g.sent++; cost > 0 {
			g.paidUntil = now.Add(max(g.paidUntil.Sub(now), -pingSavings) + time.Duration(pingShare*(g.sent-g.paid))*cost)
			g.paid = g.sent
		}
	case g.paidUntil.Before(now) && g.pausedUntil.Before(now):
		g.pausedUntil = now.Add(slowInterval)
	}
}

// notLate raises the limit at once if pings are prompt, and slowly while there are signs of strain.
func (p *Plain) notLate(excess time.Duration, now time.Time) {
	g := &p.pings
	g.leastLate = 0
	interval := strainedInterval
	if excess > jitter {
		interval = stallTime / 2
	}
	switch doubtful := g.strained(); {
	case !doubtful && g.delayed&1 == 0 && p.full():
		p.raise(now)
	case doubtful && now.Sub(g.raisedAt) >= interval:
		g.step = min(cmp.Or(g.step, 1), g.value()/2+1)
		p.raise(now)
	}
}

// raise reacts to a backend that has room. Each increase in a row is twice the previous one.
func (p *Plain) raise(now time.Time) {
	g := &p.pings
	g.leastLate, g.raisedAt = 0, now
	p.releaseStalled(now)
	if !g.round.full {
		return
	}
	step := cmp.Or(g.step, Initial)
	g.limit = min(max(g.value(), p.search.inFlight)+step, highest)
	g.step = min(2*step, g.limit)
	if keepsWorker := now.Before(g.busyUntil) && now.Sub(p.endedAt) < stallTime; keepsWorker {
		g.limit, g.step = max(min(g.limit, g.busyAt-1), 1), 1
	}
}

// lower reacts to a late ping.
func (p *Plain) lower(took time.Duration, now time.Time) {
	g, inFlight := &p.pings, p.pings.round.inFlight
	if took >= longWait && now.Before(p.lightUntil) {
		g.busyAt, g.busyUntil = inFlight, now.Add(idleFactor*took)
	}
	switch {
	case g.holdingHasNotHelped(now):
		g.tolerate()
	case g.mayDecrease():
		g.decrease(now)
	case inFlight == 1 && g.round.overtaken: // the ping's page is slow by itself
		g.tolerated = took
	case !g.round.queued(took) && min(now.Sub(g.firstLate.at), now.Sub(g.loweredAt)) > 2*stallTime: // it is slow, and varies
		g.tolerated = g.leastLate
	}
}

// holdingHasNotHelped reports whether the ping's page is slow by itself: pings are as late as at first, although half of the calls have
// ended, or seconds have passed. A ping that waits for a worker gets faster with each call that is held.
func (g *pings) holdingHasNotHelped(now time.Time) bool {
	first := &g.firstLate
	noFaster := !g.timedOut && g.leastLate > first.took*3/4
	return noFaster && (2*g.round.inFlight <= first.inFlight || now.Sub(first.at) > stallTime)
}

// tolerate accepts the present duration of pings, and undoes the decreases that it has caused.
func (g *pings) tolerate() {
	g.tolerated, g.leastLate, g.busyUntil = g.leastLate, 0, time.Time{}
	g.limit, g.step, g.loweredAt = g.firstLate.limit, g.firstLate.limit, g.firstLate.loweredAt
}

// searchIfPingsCannotLimit leaves the limit to the search if pings cannot stop a rise: slow ones are too rare, and some backends get none.
func (p *Plain) searchIfPingsCannotLimit(now time.Time) {
	g := &p.pings
	useless := g.ineligible || max(g.best, g.tolerated) >= harmlessWait
	if useless && !p.Searching() && now.Sub(p.endedAt) < stallTime {
		g.limit, g.loweredAt = max(g.value(), Initial), time.Time{}
		p.startSearch(g.limit, stallTime, now)
		p.search.plan = plan{} // nothing suggests a lower limit
	}
}

// mayDecrease reports whether the plain calls may be the backend's load, and the previous decrease has taken effect.
func (g *pings) mayDecrease() bool {
	inFlight := g.round.inFlight
	return inFlight > 1 && inFlight <= g.value() && (g.round.full || inFlight >= Initial)
}

func (g *pings) decrease(now time.Time) {
	g.limit, g.step = g.round.inFlight*4/5, 1
	g.loweredAt = now
}
