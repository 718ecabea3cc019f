package main

import (
	"math"
	"time"
)

// A limit is one rate limit of a simulated provider: a token bucket, or a fixed window if end is set.
type limit struct {
	size   float64
	left   float64
	period time.Duration // the time in which an empty bucket fills, or the length of a window
	at     time.Time     // when left was computed
	end    time.Time     // the end of the current window
}

func (l *limit) advance(now time.Time) {
	if l.end.IsZero() {
		l.left = min(l.size, l.left+l.size*float64(now.Sub(l.at))/float64(l.period))
	}
	for !l.end.IsZero() && !now.Before(l.end) {
		l.left, l.end = l.size, l.end.Add(l.period)
	}
	l.at = now
}

// wait returns the least time in which the limit grants n units.
func (l *limit) wait(n float64) time.Duration {
	periods := (n - l.left) / l.size
	switch {
	case periods <= 0:
		return 0
	case l.end.IsZero():
		return time.Duration(periods * float64(l.period))
	}
	return l.end.Sub(l.at) + time.Duration(math.Ceil(periods)-1)*l.period
}

// A quota holds the limits of one API key and model.
type quota struct {
	requests limit
	tokens   limit
}

// newQuota starts the limits that the group describes.
func newQuota(g group, now time.Time) *quota {
	size, tokens := float64(g.requests), float64(g.tokens)
	if tokens == 0 {
		tokens = 2_000_000
	}
	q := &quota{
		requests: limit{size: size, left: size - float64(g.spent), period: time.Minute, at: now},
		tokens:   limit{size: tokens, left: tokens, period: time.Minute, at: now},
	}
	if g.window > 0 {
		q.requests.period, q.requests.end = g.window, now.Add(g.reset)
	}
	return q
}

func (q *quota) advance(now time.Time) {
	q.requests.advance(now)
	q.tokens.advance(now)
}

// wait returns the least time in which the quota grants the requests and the tokens.
func (q *quota) wait(requests, tokens int) time.Duration {
	return max(q.requests.wait(float64(requests)), q.tokens.wait(float64(tokens)))
}

// take charges one request. If the request does not fit, take charges nothing and returns the time until it fits.
func (q *quota) take(tokens int) time.Duration {
	wait := q.wait(1, tokens)
	if wait == 0 {
		q.requests.left--
		q.tokens.left -= float64(tokens)
	}
	return wait
}
