package congestion

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

// Learned is what a node has learned about a backend. A member that takes over the backend's calls starts from it.
type Learned struct {
	// Ping is the shortest ping, or 0.
	Ping time.Duration `json:"ping,omitempty"`
	// Limit is the number of ordinary calls that fit, or 0 if evidence holds no call.
	Limit int `json:"limit,omitempty"`
	// Longest is the longest that any of those calls takes without company. It is 0 if that is unknown.
	Longest time.Duration `json:"longest,omitempty"`
	// Polls is the number of long polls in flight, and PollMarks tells their URLs from those of the other calls.
	Polls     int         `json:"polls,omitempty"`
	PollMarks kinds.Marks `json:"poll_marks,omitempty"`
	At        time.Time   `json:"at"`
}

// adoptionTime is how long a peer's Learned.Longest holds. Pages that are slower than the peer's are limited too much meanwhile.
const adoptionTime = 15 * time.Second

// pollMarksTime is how long a peer's Learned.PollMarks hold. This node learns which kinds are long polls only when some of them have ended.
const pollMarksTime = 2 * time.Minute

// peersPolls is the kind of the calls that look like a peer's long polls. No kinds.Kind has this ID.
const peersPolls = 0

// adopted is the Learned of the peer whose limit this node has adopted. The peer's remaining calls delay this node's first ones, which must
// not pass for slow pages or long polls. The real long polls must not wait for those calls.
type adopted struct {
	Learned
	since time.Time
}

func (a *adopted) covers(t time.Time) bool { return a.Longest > 0 && t.Sub(a.since) < adoptionTime }

// resemblesPoll reports whether a call looks like the peer's long polls. A page may look like them too, so the marks expire sooner for a
// kind that is known to be quick.
func (a *adopted) resemblesPoll(c *Call, now time.Time) bool {
	if a.Polls == 0 {
		return false
	}
	period := pollMarksTime
	if 0 < c.Usual && c.Usual <= pollTime {
		period = adoptionTime
	}
	return now.Sub(a.since) < period && a.PollMarks.Match(&c.URL)
}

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
		p.adopted = adopted{l, now}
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
		p.describeCalls(&own)
	}
	return own
}

// describeCalls sets the fields of l that describe the calls in flight.
func (p *Plain) describeCalls(l *Learned) {
	var polls, others []*kinds.URL
	for _, c := range p.running {
		if c.lane == polling {
			polls = append(polls, &c.URL)
		} else {
			others, l.Longest = append(others, &c.URL), max(l.Longest, c.kind.longest)
		}
	}
	if l.Polls = len(polls); l.Polls > 0 {
		l.PollMarks = kinds.MarksOf(polls, others)
	}
}
