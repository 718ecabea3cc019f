package adaptive

import (
	"cmp"
	"maps"
	"time"
)

const (
	// A long poll takes at least minPoll, and its response has at most maxPollBytes.
	minPoll, maxPollBytes = 5 * time.Second, 16 << 10
	// longCall is the duration from which a call is either real work or a long poll.
	longCall = time.Second
	// promptly is how soon a server answers a poll whose timer has fired.
	promptly = 100 * time.Millisecond
	// timerProof is how many calls in a row must take a whole number of seconds to show that a timer ends them.
	timerProof = 5
	// unprovenPolls is how many calls may go uncounted before any has proved to be a long poll. It bounds the harm of a wrong guess.
	unprovenPolls = 64
	// pollsPerProof is how many calls may go uncounted for each one that has.
	pollsPerProof = 8
	// distrust is how long a subject counts as work after a false proof.
	distrust    = 30 * time.Minute
	maxSubjects = 4096
)

// longPolls tells calls that wait for an event from calls that keep the backend busy. Until its response, one looks like the other.
// Afterwards, an idle poll shows that a timer has ended it. That other calls are fast proves nothing, because they may not need the
// database for which these wait.
//
// Work of a constant duration can look timed too. It then queues in the backend, so that no call meets the supposed timer any more.
type longPolls struct {
	subjects map[uint32]subjectHistory // of those that have been answered
	inFlight int                       // the calls that do not count against the limit
	guessed  int                       // those of them that lack a proof
	proven   int                       // the calls that have proved to be long polls since the last false proof
	streaks  map[time.Duration]int     // see timerStreak

	longestWork time.Duration
	workUntil   time.Time // when longestWork is forgotten
}

type subjectHistory struct {
	isPoll    bool
	timer     time.Duration // after which its calls seem to end, or 0
	timelyAt  time.Time     // the start of the latest call that has not outlasted the timer
	workUntil time.Time     // see distrust
}

// hasRoom reports whether another call of a subject that has had long polls may go uncounted.
func (p *longPolls) hasRoom() bool { return p.inFlight < max(unprovenPolls, pollsPerProof*p.proven) }

// patience returns how long a call with an unfamiliar subject counts against the limit.
func (p *longPolls) patience(now time.Time) time.Duration {
	if now.Before(p.workUntil) {
		return max(2*p.longestWork, longCall)
	}
	return longCall
}

// learn records the result of a call, and reports whether the call counts as work.
func (p *longPolls) learn(c *plainCall, s Sample, now time.Time) (wasWork bool) {
	if s.Outcome == Unknown {
		return false
	}
	h, took := p.subjects[c.subject], now.Sub(c.started)
	mayBePoll := took >= minPoll && s.Bytes <= maxPollBytes
	switch {
	case s.Outcome == Overloaded:
		h.isPoll = false
	case mayBePoll && !now.Before(h.workUntil):
		p.judge(&h, c.started, now)
	}
	p.remember(c.subject, h)
	if h.isPoll {
		return false
	}
	looksTimed := mayBePoll && onTheSecond(took)
	if !looksTimed && 2*took > p.patience(now) {
		p.longestWork, p.workUntil = took, now.Add(time.Minute+2*took)
	}
	return true
}

func onTheSecond(d time.Duration) bool { return d%time.Second < promptly }

// timerStreak records a duration. It returns how many in a row, of those within the same second, have been on the second.
func (p *longPolls) timerStreak(took time.Duration) int {
	second := took.Truncate(time.Second)
	if !onTheSecond(took) {
		delete(p.streaks, second)
		return 0
	}
	if p.streaks == nil {
		p.streaks = make(map[time.Duration]int)
	}
	p.streaks[second]++
	return p.streaks[second]
}

// judge updates a subject's history with a long call that has had a small response.
func (p *longPolls) judge(h *subjectHistory, started, now time.Time) {
	took := now.Sub(started)
	if late := h.timer > 0 && took > h.timer+h.timer/4; late {
		// If a later call has overtaken this one, the backend has no queue, and this poll has merely asked for more time.
		if overtaken := h.timelyAt.Sub(started) > longCall; !overtaken {
			*h = subjectHistory{workUntil: now.Add(distrust)}
			p.proven = min(p.proven, p.inFlight/pollsPerProof)
		}
		return
	}
	h.timelyAt = started
	streak := p.timerStreak(took)
	if streak > timerProof/2 { // a queue can then refute the timer before it counts as proven
		h.timer = cmp.Or(h.timer, took)
	}
	if streak >= timerProof {
		h.isPoll = true
		p.proven = min(p.proven+1, highest)
	}
}

// remember stores a subject's history. A full table keeps the verdicts, unless those alone fill half of it.
func (p *longPolls) remember(subject uint32, h subjectHistory) {
	if len(p.subjects) >= maxSubjects {
		maps.DeleteFunc(p.subjects, func(_ uint32, h subjectHistory) bool { return !h.isPoll && h.workUntil.IsZero() })
		if len(p.subjects) >= maxSubjects/2 {
			clear(p.subjects)
		}
	}
	if p.subjects == nil {
		p.subjects = make(map[uint32]subjectHistory)
	}
	p.subjects[subject] = h
}
