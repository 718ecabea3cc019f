// Package ratemath has the arithmetic that packages pace and quota share: a leaky bucket, and durations that cannot overflow.
package ratemath

import (
	"math"
	"time"
)

// Slack is how late a dispatch may start without lowering the achieved rate.
const Slack = 10 * time.Millisecond

// Bucket is a leaky bucket (the generic cell rate algorithm of ITU-T I.371). It counts dispatches and not time, so a rate
// change also applies to a wait that is already in progress.
type Bucket struct {
	Level      float64       // dispatches in the bucket at the time Updated; never negative
	Updated    time.Time     // the time that Level refers to; may be in the future
	ExtraSlack time.Duration // lateness tolerated in addition to Slack
}

// Epsilon is a fraction of a dispatch that is too small to wait for.
const Epsilon = 1e-6

// Wait returns the time until the next dispatch may start.
func (b *Bucket) Wait(rate float64, now time.Time) time.Duration {
	elapsed := now.Sub(b.Updated)
	over := b.levelAfter(elapsed, rate) - b.burst(rate)
	if over <= Epsilon {
		return max(-elapsed, 0)
	}
	return Add(max(-elapsed, 0), Seconds(over/rate))
}

// Available returns the number of dispatches that may start without waiting.
func (b *Bucket) Available(rate float64, now time.Time) int {
	elapsed := now.Sub(b.Updated)
	over := b.levelAfter(elapsed, rate) - b.burst(rate) - Epsilon
	if over > 0 || elapsed < 0 {
		return 0
	}
	return int(min(1-over, math.MaxInt32))
}

// burst returns the number of dispatches that may follow the first one without waiting.
func (b *Bucket) burst(rate float64) float64 { return rate * (Slack + b.ExtraSlack).Seconds() }

// Advance drains the bucket up to now. Call it before the rate changes.
func (b *Bucket) Advance(rate float64, now time.Time) {
	elapsed := now.Sub(b.Updated)
	b.Level = b.levelAfter(elapsed, rate)
	if elapsed > 0 {
		b.Updated = now
	}
}

// Take counts a dispatch.
func (b *Bucket) Take(rate float64, now time.Time) {
	b.Advance(rate, now)
	b.Level++
}

// levelAfter returns the bucket's level at elapsed after the last update. Nothing drains if elapsed is negative. The level is
// capped at the capacity for rate, because an excess left by an earlier, higher rate would take very long to drain.
func (b *Bucket) levelAfter(elapsed time.Duration, rate float64) float64 {
	full := 1 + Epsilon + b.burst(rate)
	return max(min(b.Level, full)-max(elapsed, 0).Seconds()*rate, 0)
}

// Seconds converts a non-negative number of seconds to a Duration. It rounds up and saturates at the longest Duration.
func Seconds(s float64) time.Duration {
	ns := math.Ceil(s * 1e9)
	if !(ns < math.MaxInt64) { // also NaN
		return math.MaxInt64
	}
	return time.Duration(ns)
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}

// Add adds two non-negative durations. It returns the longest Duration on overflow.
func Add(a, b time.Duration) time.Duration {
	if s := a + b; s >= 0 {
		return s
	}
	return math.MaxInt64
}

// After returns wait plus the time that the given number of jobs need at a rate. A rate of 0 adds nothing.
func After(wait time.Duration, jobs, rps float64) time.Duration {
	if rps <= 0 {
		return wait
	}
	return Add(wait, Seconds(jobs/rps))
}

// Mul returns n times unit, or the longest Duration on overflow.
func Mul(n int64, unit time.Duration) time.Duration {
	if n > math.MaxInt64/int64(unit) {
		return math.MaxInt64
	}
	return time.Duration(n) * unit
}
