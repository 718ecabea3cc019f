package congestion

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// pollTime is the age at which a call is a long poll, if the backend has room meanwhile.
const pollTime = 5 * time.Second

// polls finds the lingering calls that are not waiting in the backend.
type polls struct {
	roomAt  time.Time  // when the latest call or ping was sent that has shown room
	latest  *kindState // of the latest long poll that has ended
	endedAt time.Time
}

// kindPolls is the state of polls for one kind.
type kindPolls struct {
	expected    int  // how many calls may start without a slot
	holdsWorker bool // so its calls are no long polls
}

// expectsPoll reports whether the next call is a long poll from its start.
func (k *kindState) expectsPoll() bool {
	return k.calls[polling] < k.polls.expected && (k.usual == 0 || k.usual > pollTime) && !k.polls.holdsWorker
}

func (p *polls) sawRoom(sent time.Time) { p.roomAt = ratemath.Later(p.roomAt, sent) }

func (p *polls) ended(k *kindState, now time.Time) { p.latest, p.endedAt = k, now }

// finds reports whether a call has turned out to be a long poll. If its kind lingers even without company, any room shows that, and as many
// of its calls need no slot from then on. Otherwise a later call of the kind must have been on time.
func (p *polls) finds(c *Call, now time.Time) bool {
	k, old := c.kind, c.took(now) > pollTime
	if c.lane == polling || c.Computes || c.gone || c.reading || k.polls.holdsWorker || k.limit.state != open {
		return false
	}
	lingers := k.usual > pollTime || k.usual == 0 && (old || k.calls[polling] > 0)
	found := lingers && p.roomAt.After(c.sent) && now.Sub(p.roomAt) < pollTime || old && k.lateness.promptAt.After(c.sent)
	if n := k.calls[polling] + 1; found && lingers {
		k.polls.expected = max(k.polls.expected, n+n/8+1)
	}
	return found
}

// mayBeLeftPoll reports whether an abandoned call has lingered as its kind does, without any sign of a queue.
func (p *Plain) mayBeLeftPoll(c *Call) bool {
	k := c.kind
	lingered := c.Result.Took > pollTime && (k.usual == 0 || k.usual > pollTime) && !c.Computes && !k.polls.holdsWorker
	return c.gone && lingered && !c.late && !p.suspect && p.limit.state == open && k.limit.state == open
}

// expose follows a late ping for which no other call has ended. If a supposed poll has ended since the given time, just before the ping's
// response, that had a worker. expose returns its kind, or nil.
func (p *polls) expose(since time.Time) *kindState {
	if p.latest == nil || p.endedAt.Before(since) {
		return nil
	}
	p.latest.polls.holdsWorker = true
	return p.latest
}
