package congestion

import "time"

// Learned is what a node has learned about a backend. A member that takes over the backend's calls starts from it.
type Learned struct {
	// Ping is the shortest ping, or 0.
	Ping time.Duration `json:"ping,omitempty"`
	// Limit is the number of ordinary calls that fit, or 0 if evidence holds no call.
	Limit int `json:"limit,omitempty"`
	// Longest is the longest that any of those calls takes without company. It is 0 if that is unknown, or if there are long polls too.
	Longest time.Duration `json:"longest,omitempty"`
	At      time.Time     `json:"at"`
}

// adoptionTime is how long a peer's Learned.Longest holds. Pages that are slower than the peer's are limited too much meanwhile.
const adoptionTime = 15 * time.Second

// adopted is the Learned.Longest of the peer whose limit this node has adopted. The peer's remaining calls delay this node's first ones,
// which must not pass for slow pages or long polls.
type adopted struct {
	longest time.Duration
	until   time.Time
}

func (a *adopted) covers(t time.Time) bool { return a.longest > 0 && t.Before(a.until) }

// Share adopts from the latest Learned of any member what p has not measured itself. It returns the one that replaces it.
func (p *Plain) Share(l Learned, now time.Time) Learned {
	// A quicker ping of a peer that held no calls may be from before a deploy that has made the page slower.
	if l.Ping > 0 && p.doubts() && (l.Limit > 0 || l.Ping > p.pings.best*3/4) {
		p.pings.best, p.doubt.settled = min(p.pings.best, l.Ping), true
	}
	if l.Limit > 0 && now.Sub(l.At) < memory/2 && p.limit.state == open && now.Sub(p.heldAt) > memory {
		// One call waits until the peer's have ended, so that the next round shows the usual durations.
		p.limit.lower(1, fromCalls, 0, now)
		p.limit.step, p.doubt.until = max(l.Limit-1, 1), now
		p.adopted = adopted{l.Longest, now.Add(adoptionTime)}
	}
	if p.pings.untried() || p.doubts() {
		return l
	}
	own := Learned{Ping: p.pings.best, At: now}
	if own.Ping >= slowPing && !p.doubt.settled { // pings fail, so nothing has confirmed it
		own.Ping = l.Ping
	}
	if now.Sub(p.heldAt) < pollTime {
		own.Limit = max(p.Slots()-len(p.running)+p.calls[ordinary], 1)
		own.Longest = p.longestUsual()
	}
	return own
}

// longestUsual returns Learned.Longest. A node that adopts it applies it to every unknown kind, so it would take long polls for late calls.
// A backend with long polls therefore gets 0.
func (p *Plain) longestUsual() (longest time.Duration) {
	if p.calls[polling] > 0 {
		return 0
	}
	for _, c := range p.running {
		longest = max(longest, c.kind.longest)
	}
	return longest
}
