package congestion

import "time"

// A lower limit must prove itself. Late pings and calls show a queue, but not that the limit's calls cause it: an event loop that renders
// a page delays everything, although most of its calls only wait for another service. Holding those helps nobody.

const (
	// A round has at least roundCalls responses, and lasts roundTime.
	roundCalls, roundTime = 8, 250 * time.Millisecond
	// A round proves a concurrency, for proofTime, if its calls took their usual time within a factor of maxStretch. Calls that are much
	// faster show that the usual time includes a wait.
	maxStretch, proofTime = 1.5, 30 * time.Second
	// A limit serves fewer calls if it is below this part of the proven concurrency.
	fewer = 0.8
	// A decrease is undone to this multiple of the proven concurrency, once calls take less than that multiple of their usual time.
	headroom = 2
	// A backend that no ping has found idle for overloadTime is overloaded, whatever it has proven.
	overloadTime = 5 * time.Second
	// See distrust.
	distrustTime, distrustedWait = 20 * time.Second, 500 * time.Millisecond
)

// proof measures how many calls the backend works on at once. By Little's law, 16 calls in flight that take twice their usual time are 8
// at work. A limit below that number must serve fewer.
type proof struct {
	round    round
	proven   float64
	provenAt time.Time
}

// round has sums over responses.
type round struct {
	began         time.Time
	calls, limits float64
	// In seconds: the durations, and the calls in flight times the longer and the shorter of a duration and the usual one.
	took, inFlight, atWork float64
}

// add records a call that was served. It returns the value to restore if the limit has served fewer calls for a round, and otherwise 0.
func (p *proof) add(c *Call, company int, l *plainLimit, now time.Time) (fits int) {
	r, took := &p.round, c.Result.Took
	if r.calls++; r.calls == 1 {
		r.began = now
	}
	if r.limits += float64(l.value); l.state == open {
		r.limits += highest
	}
	r.took += took.Seconds()
	r.inFlight += float64(company+1) * max(took, c.kind.usual).Seconds()
	r.atWork += float64(company+1) * min(took, c.kind.usual).Seconds()
	if r.calls < roundCalls || now.Sub(r.began) < roundTime {
		return 0
	}
	atWork, unqueued := r.atWork/r.took, r.inFlight < maxStretch*r.atWork
	if unqueued && atWork > p.proven || now.Sub(p.provenAt) > proofTime {
		p.proven, p.provenAt = atWork, now
	}
	if r.inFlight < headroom*r.atWork && l.neededAt.After(r.began) && r.limits/r.calls+1 < fewer*p.proven {
		fits, p.proven = int(headroom*p.proven), 0 // a backend that has shrunk does not prove it again
	}
	p.round = round{}
	return fits
}

// distrust is the time after an undone decrease in which neither late pings nor a call's wait of distrustedWait are evidence.
type distrust struct {
	until  time.Time
	period time.Duration
}

// begin starts a period of distrustTime, or a longer one than the last if the evidence was wrong again soon after that.
func (d *distrust) begin(now time.Time) {
	switch {
	case now.Sub(d.until) > memory:
		d.period = distrustTime
	case now.After(d.until):
		d.period = min(restGrowth*d.period, maxRest)
	}
	d.until = now.Add(d.period)
}

// prove undoes a decrease that has only cost throughput.
func (p *Plain) prove(c *Call, now time.Time) {
	k := c.kind
	if c.lane != ordinary || c.Computes || k.usual == 0 || c.Result.Took > pollTime {
		return
	}
	company := max(min(c.company, p.calls[ordinary])-p.lingering, 0)
	if fits := p.proof.add(c, company, &p.limit, now); fits > 0 && !p.pings.busyFor(overloadTime) {
		p.distrust.begin(now)
		p.limit.restore(fits, now)
	}
	if fits := k.proof.add(c, min(c.kin, k.kin()), &k.limit, now); fits > 0 {
		p.distrust.begin(now)
		k.limit.restore(fits, now)
	}
}
