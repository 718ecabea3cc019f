package promptcache

import (
	"cmp"
	"time"
)

// A fixed bound on the wait for room is a cliff. Once the queue is longer, every hold expires, and each call that enters evicts a
// conversation, which joins the queue. So the bound grows with the time that the servers need to compute the prompts that wait.
// Without holds, a call would wait that long in every turn.

const (
	baseHold = time.Minute
	// holdGrowth is the factor on that time. A conversation that has entered takes many turns without a wait.
	holdGrowth = 6
	// defaultTokenTime stands for the speed of a server that has had no streams. It is that of a small model on a large GPU.
	defaultTokenTime = 100 * time.Microsecond
	// maxRecheck makes a held call ask in every second, which waitingTokens relies on.
	maxRecheck = 500 * time.Millisecond
)

// AllowHolds lets a call be held, within its route's maxWait. timeout is that of its client, or 0. The client gives up at startBy.
func (c *Call) AllowHolds(maxWait, timeout time.Duration, startBy time.Time) {
	longest := startBy.Sub(c.Arrived) / 5 * 4 // the call may still have to wait for a slot
	c.holdLimit, c.maxBound = min(baseHold, maxWait/5), maxWait/5*4
	if timeout > 0 {
		c.holdLimit, c.maxBound = min(c.holdLimit, timeout/2), min(c.maxBound, timeout/2)
	}
	c.bound, c.holdUntil = c.holdLimit, c.Arrived.Add(longest)
}

// holdLeft returns what is left of a hold of the given length, within the call's limits.
func (c *Call) holdLeft(length time.Duration, now time.Time) time.Duration {
	return c.leftOf(min(length, c.holdLimit), now)
}

// leftOf counts a hold from the first time that the call was passed over. If it counted from the arrival, a long queue would end all
// holds, and the misses would keep that queue long.
func (c *Call) leftOf(length time.Duration, now time.Time) time.Duration {
	if !c.Long() {
		return 0
	}
	if !c.firstHeld.IsZero() {
		length -= now.Sub(c.firstHeld)
	}
	return max(min(length, c.holdUntil.Sub(now)), 0)
}

// waitForRoom counts a call among those that wait for the candidates' caches, and raises its bound by the time of the others.
func (c *Call) waitForRoom(candidates []Candidate, now time.Time) {
	if c.countedAt == now.Unix() {
		return
	}
	var queue time.Duration
	for i := range candidates {
		k := &candidates[i]
		if m := k.model; m != nil {
			others := m.waiting.add(k.missing/len(candidates), now)
			queue += cmp.Or(m.prefill.perToken, defaultTokenTime) * time.Duration(others)
		}
	}
	c.countedAt = now.Unix()
	if !c.MaySpill {
		grown := c.holdLimit + holdGrowth*queue/time.Duration(len(candidates))
		c.bound = min(max(c.bound, grown), c.maxBound)
	}
}

// waitingTokens is a cache's share of the prompts that wait for room. They are counted anew in each second, so a call that starts or
// is cancelled need not be removed.
type waitingTokens struct {
	second            int64
	current, previous int
}

// add counts a call, and returns the tokens of the others.
func (w *waitingTokens) add(tokens int, now time.Time) (others int) {
	switch second := now.Unix(); second {
	case w.second:
	case w.second + 1:
		*w = waitingTokens{second: second, previous: w.current}
	default:
		*w = waitingTokens{second: second}
	}
	w.current += tokens
	return max(w.current, w.previous) - tokens
}
