package main

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// firstAt returns the index of the first request at or after the given time.
func firstAt(calls []arrival, at int64) int {
	i, _ := slices.BinarySearchFunc(calls, at, func(a arrival, at int64) int { return cmp.Compare(a.at, at) })
	return i
}

// between returns the requests in the interval [begin, end).
func between(calls []arrival, begin, end int64) []arrival {
	return calls[firstAt(calls, begin):firstAt(calls, end)]
}

// mostInASecond returns the largest number of requests in any sliding one-second window.
func mostInASecond(calls []arrival) int {
	return harness.PeakPerSecond(calls, func(a arrival) int64 { return a.at })
}

// allowed returns the most requests that a rate limit permits in any second: the rate, plus 1% to catch up after late dispatches, plus
// the request at the start of the window.
func allowed(rps float64) float64 { return math.Floor(rps*1.01 + 1) }

// ratesOf divides the span after begin into buckets of length part and returns the requests per second in each.
func ratesOf(calls []arrival, begin int64, span, part time.Duration) []float64 {
	var list []float64
	for at := time.Duration(0); at+part <= span; at += part {
		n := len(between(calls, begin+int64(at), begin+int64(at+part)))
		list = append(list, float64(n)/part.Seconds())
	}
	return list
}

// late returns the worst lag of a new tenant's jobs behind strict alternation, in dispatches. With two tenants, the new tenant's nth
// job should be dispatch 2n at the latest. before is the number of requests at the time its jobs were queued. All of its jobs must
// have been dispatched.
func late(calls []arrival, before int, newcomer func(seq int) bool) int {
	latest, turns := math.MinInt, 0
	for i, call := range calls {
		if newcomer(call.seq) {
			turns++
			latest = max(latest, (i+1-before)-2*turns)
		}
	}
	return latest
}
