package congestion

import "time"

// A node that starts during an overload has never seen the backend idle, so its slow first pings may have met a queue. The pinged page may
// also be slow by itself. If the calls look queued too, the node holds them once, lets the backend drain, and measures the page again.

const (
	// doubtedPings is how many of the first pings are doubted. They follow each other without a pause.
	doubtedPings = 8
	// A drain ends after maxDrain, or after drainPings pings that were no faster.
	drainPings, maxDrain = 3, 30 * time.Second
	// leastQueue is the shortest ping that is worth a drain.
	leastQueue = 500 * time.Millisecond
	// A call that is quicker than staticTime may be a file that a web server sends past the application's queue.
	staticTime = 10 * time.Millisecond
)

// doubt is the state of that check.
type doubt struct {
	settled  bool
	quickest time.Duration // of the calls served since the latest ping was sent, or 0
	shortest time.Duration // the ping that has started the drain, or the latest that was clearly faster
	until    time.Time     // the end of the drain
	asSlow   int           // the pings since then; a timeout counts only if a call has overtaken it
	trial    bool          // one call may start, to show whether only the pinged page is slow
}

// doubts reports whether the shortest ping may include a wait.
func (p *Plain) doubts() bool {
	return p.pings.best >= slowPing && !p.pings.failing && !p.doubt.settled
}

func (d *doubt) drains(now time.Time) bool { return now.Before(d.until) }

// remeasures reports whether a drain or the adoption of a peer's limit has just ended.
func (d *doubt) remeasures(now time.Time) bool { return now.Sub(d.until) < closedPatience }

// correct keeps the waits behind other senders' calls out of the usual durations.
func (d *doubt) correct(c *Call) {
	if r := &c.Result; c.sent.Before(d.until) {
		r.Waited = true
	} else if c.company < fewCalls && r.Took < c.kind.usual*2/3 && d.remeasures(c.sent) {
		r.Rebase = true
	}
}

// holds reports whether a drain delays a call. Kinds that are known to be quick do not meet the queue.
func (d *doubt) holds(k *kindState, now time.Time) bool {
	return d.drains(now) && (k.usual == 0 || k.usual >= slowPing)
}

func (d *doubt) served(took time.Duration) {
	if took >= staticTime && (d.quickest == 0 || took < d.quickest) {
		d.quickest = took
	}
}

// looksQueued reports whether the quickest call has taken about as long as a ping, as it does if both wait in one queue.
func (d *doubt) looksQueued(ping time.Duration) bool {
	if ping >= PingTimeout {
		return d.quickest == 0 || d.quickest > ping*3/4
	}
	return ping >= leastQueue && d.quickest > ping*3/4 && d.quickest < ping*5/4
}

// reviewDoubt starts or ends the drain after a ping.
func (p *Plain) reviewDoubt(took time.Duration, now time.Time) {
	d, g, answered := &p.doubt, &p.pings, took < PingTimeout
	switch {
	case d.drains(now):
		p.reviewDrain(took, now)
	case !p.doubts():
	case d.shortest > 0, g.answered > doubtedPings, answered && g.answered > 1 && g.sent.total <= fewCalls:
		d.settled = true
	case p.calls[ordinary] >= Initial && d.looksQueued(took):
		d.shortest, d.until = took, now.Add(maxDrain)
	}
	if p.doubts() {
		g.dueAt = now
	}
}

// reviewDrain ends the drain once pings are quick, or get no faster.
func (p *Plain) reviewDrain(took time.Duration, now time.Time) {
	d := &p.doubt
	switch {
	case took > 0 && took < d.shortest*3/4: // there was a queue, so the held calls must not start at once
		d.shortest, d.asSlow = took, 0
		p.limit.lower(1, fromCalls, 0, now)
	case p.pings.sent.company == 0:
		d.asSlow = drainPings
	case took < PingTimeout, !d.looksQueued(took):
		d.asSlow++
	}
	d.trial = took >= PingTimeout && p.calls[ordinary] > fewCalls
	if d.asSlow >= drainPings || !p.doubts() {
		d.until, d.settled = now, true
	}
}
