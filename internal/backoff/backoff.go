// Package backoff computes exponential back-off delays. It reads no clock and draws no random numbers.
package backoff

import (
	"math"
	"time"
)

// NoLimit is the limit of a delay that may double without end.
const NoLimit time.Duration = math.MaxInt64

// Delay returns first, doubled n times and capped at limit. n is the number of earlier delays; a negative n counts as 0.
func Delay(n int, first, limit time.Duration) time.Duration {
	n = max(n, 0)
	if first > limit>>n { // compared this way round, because first<<n may overflow
		return limit
	}
	return first << n
}

// Next returns the delay that follows previous: twice as long, at least first and at most limit. A previous delay of 0 starts
// the sequence.
func Next(previous, first, limit time.Duration) time.Duration {
	return max(Delay(1, previous, limit), min(first, limit))
}

// Jitter lengthens d by up to 10 %, in proportion to draw, which is a random number from 0 to 1. It saturates at NoLimit.
func Jitter(d time.Duration, draw float64) time.Duration {
	if draw <= 0 || math.IsNaN(draw) {
		return d
	}
	extra := time.Duration(float64(d) / 10 * min(draw, 1))
	if extra > NoLimit-d {
		return NoLimit
	}
	return d + extra
}
