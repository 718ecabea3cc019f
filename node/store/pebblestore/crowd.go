package pebblestore

import "time"

// crowd is how many callers can be expected to share a sync: the most that have lately. One sync alone tells little, because
// callers come in waves, and the few behind a wave would each get their own.
type crowd int

const (
	// smallCrowd and less are not waited for: a node that has little to do answers as fast as its disk.
	smallCrowd = 8
	// patienceEach is the wait that one expected caller is worth, a little less than what a sync costs in processor time.
	patienceEach = 80 * time.Microsecond
)

// after is the crowd once a sync has served so many. It fades by a sixteenth with each, and is at most four times those who
// have come: behind a burst a lone caller waits once, and after a sync that nobody has asked for not at all.
func (c crowd) after(served int) crowd { return crowd(max(served, min(int(c)*15/16, 4*served))) }

// quorum is how many are enough. It is less than all, so that a crowd does not last only because it is waited for.
func (c crowd) quorum() int { return int(c) / 2 }

// patience is how long a sync waits for its quorum, up to limit.
func (c crowd) patience(limit time.Duration) time.Duration {
	if c <= smallCrowd {
		return 0
	}
	return min(limit, time.Duration(c)*patienceEach)
}
