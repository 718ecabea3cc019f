package congestion

import "time"

// An event loop runs its short calls one at a time, while its ordinary calls only wait for other services. A ping then waits for as long as
// the short calls that end meanwhile take together, however many are in flight. Workers would run those in parallel.

// serialPings is how many late pings show such a loop.
const serialPings = 3

// eventLoop counts the latest late pings that waited for nothing but short calls.
type eventLoop struct{ pings int }

func (l *eventLoop) found() bool { return l.pings >= serialPings }

// record takes the wait of a late ping.
func (l *eventLoop) record(wait time.Duration, sent, now snapshot) {
	work := now.shortWork - sent.shortWork
	begunEarlier := work / time.Duration(max(now.shortEnds-sent.shortEnds, 1))
	switch {
	case work <= wait*3/4, work >= wait+wait/8+begunEarlier:
		l.pings /= 2
	case max(sent.total-sent.company, now.total-now.company) > 1: // a single client's calls are serial at any server
		l.pings = min(l.pings+1, 2*serialPings)
	}
}
