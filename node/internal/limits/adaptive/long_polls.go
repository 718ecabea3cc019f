package adaptive

import "time"

// pollTime is the age at which a call is a long poll, if the backend has room meanwhile.
const pollTime = 5 * time.Second

// findPolls frees the slots of lingering calls that are not waiting in the backend. If a kind lingers even without company, any room
// shows that, and as many of its calls need no slot from then on. Otherwise a later call of the kind must have been on time.
func (p *Plain) findPolls(now time.Time) {
	if p.pings.lacksProcessor() { // calls that share a processor linger too, and some pings pass them promptly
		return
	}
	for _, c := range p.running {
		k, old := c.kind, now.Sub(c.sent) > pollTime
		lingers := k.usual > pollTime || k.usual == 0 && (old || k.calls[polling] > 0)
		passed := lingers && p.roomAt.After(c.sent) && now.Sub(p.roomAt) < pollTime || old && k.promptAt.After(c.sent)
		if c.Computes || k.holdsWorker || c.lane == polling || !passed || k.limit.state != open || p.pings.lateInARow > 0 {
			continue
		}
		p.move(c, polling)
		if n := k.calls[polling]; lingers {
			k.polls = max(k.polls, n+n/8+1)
		}
	}
}

// doubtPolls follows a decrease of a limit. It makes long polls ordinary calls again if their own kind is late, or if the backend has room for
// no more than one other call and pings cannot expose them.
func (p *Plain) doubtPolls(lowered *plainLimit) {
	all := lowered == &p.limit && lowered.value == 1 && !p.pings.seesQueue
	if all {
		p.roomAt = time.Time{}
	}
	p.revokePolls(func(k *kindState) bool { return all || lowered == &k.limit })
}

// exposePolls follows a late ping for which no ordinary call has ended. If it was answered just as a supposed poll ended, that had a worker.
func (p *Plain) exposePolls(now time.Time) {
	if k := p.endedPoll; k != nil && now.Sub(p.pollEndedAt) <= 2*p.pings.best+jitter {
		k.holdsWorker = true
		p.revokePolls(func(other *kindState) bool { return other == k })
	}
}

func (p *Plain) revokePolls(of func(*kindState) bool) {
	for _, c := range p.running {
		if c.lane == polling && of(c.kind) {
			c.kind.polls = 0
			p.move(c, ordinary)
		}
	}
}

func (p *Plain) move(c *Call, to lane) {
	p.count(c, -1)
	c.lane = to
	p.count(c, 1)
}
