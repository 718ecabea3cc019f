package congestion

import "time"

// memory is how long a limit of plain calls outlasts its use. The next burst may consist of other calls.
const memory = time.Minute

// state is the state of a plainLimit:
//
//	open ──queueing or failure──▶ resting ──room, after the rest──▶ rising
//	  ▲                              ▲───────queueing or failure──────┤
//	  └──────────── no call held for a minute, or refuted ────────────┘
type state uint8

const (
	open    state = iota // nothing speaks against more calls, so the limit follows the demand
	resting              // the limit has just been lowered
	rising               // the limit rises by growing steps
)

// source is where evidence comes from.
type source uint8

const (
	fromCalls source = iota
	fromPings
	fromFailures
)

// plainLimit turns evidence into a limit on calls in flight. The zero plainLimit is open, and limits nothing.
type plainLimit struct {
	value   int // 0 means none
	state   state
	by      source // which has lowered the limit; only it can raise it again, because the other may not see that bottleneck
	byCalls int    // the value that calls had set when pings lowered it further, or 0; pings raise it only that far
	step    int
	good    int // calls that have shown room since the latest change

	// witness is the kind whose calls have lowered the limit by taking longer than lateAfter, or nil.
	witness   *kindState
	lateAfter time.Duration

	changedAt, restUntil, neededAt time.Time
}

// admits reports whether one more call fits beside the given number.
func (l *plainLimit) admits(company int) bool { return l.value == 0 || company < l.value }

// lower applies evidence that no more than the given number of calls fit. It reports whether the limit was not lower already.
func (l *plainLimit) lower(to int, by source, rest time.Duration, now time.Time) bool {
	if to = max(to, 1); l.value > 0 && to > l.value {
		return false
	}
	if by != fromPings {
		l.byCalls, l.witness = 0, nil
	} else if l.state != open && l.by == fromCalls {
		l.byCalls = l.value
	}
	l.value, l.state, l.by, l.step, l.good = to, resting, by, 1, 0
	if by != fromFailures { // one call too many only waits
		l.step += to / 8
	}
	l.changedAt, l.restUntil, l.neededAt = now, now.Add(rest), now
	return true
}

// raise takes one step up. Each step in a row is twice the previous one.
func (l *plainLimit) raise(now time.Time) {
	switch {
	case now.Before(l.restUntil):
		return
	case l.state == open:
		l.step = l.value
	default:
		l.state = rising
	}
	l.value = min(l.value+l.step, highest)
	l.step, l.good, l.changedAt = min(2*l.step, l.value), 0, now
	if 0 < l.byCalls && l.byCalls < l.value {
		l.value, l.by, l.byCalls, l.step = l.byCalls, fromCalls, 0, 1
	}
}

// restore undoes a decrease.
func (l *plainLimit) restore(to int, now time.Time) {
	l.value, l.step, l.restUntil, l.byCalls = max(to, l.value), to/2, now, 0
}

// sawRoom applies a call that had the given company, and was on time. A lowered limit rises after a whole round of those.
func (l *plainLimit) sawRoom(by source, company int, sent, now time.Time) {
	switch {
	case l.value == 0:
	case l.state == open:
		if 2*(company+1) >= l.value {
			l.value, l.neededAt = min(l.value+1, highest), now
		}
	case by == l.by && company+1 >= l.value && !sent.Before(l.changedAt):
		if l.good++; l.good >= l.value {
			l.raise(now)
		}
	}
}

// hold records that the limit delays a call. It raises the limit if there has been no evidence for the given time.
func (l *plainLimit) hold(patience time.Duration, now time.Time) {
	if now.Sub(l.neededAt) > patience { // the wait for evidence begins now
		l.changedAt = now
	}
	if l.neededAt = now; now.Sub(l.changedAt) >= patience {
		l.raise(now)
	}
}

// unused reports whether the limit has not been needed lately.
func (l *plainLimit) unused(now time.Time) bool {
	return now.Sub(l.neededAt) > memory && now.After(l.restUntil)
}
