package llmsim

import (
	"cmp"
	"math"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// A Limiter admits or rejects calls. It must be safe for concurrent use.
type Limiter interface {
	// Admit returns nil if the call may run. In either case it may set headers of the response.
	Admit(*Call) *Rejection
}

// LimiterFunc adapts a function to a Limiter.
type LimiterFunc func(*Call) *Rejection

// Admit calls f.
func (f LimiterFunc) Admit(c *Call) *Rejection { return f(c) }

// A Rejection is the response to a call that is not executed.
type Rejection struct {
	Status int // 0 means 429
	Header http.Header
	Body   string
}

func (r *Rejection) status() int { return cmp.Or(r.Status, http.StatusTooManyRequests) }

// A Limit is a token bucket or a fixed window.
type Limit struct {
	size   float64
	left   float64
	period time.Duration // the time in which an empty bucket fills, or the length of a window
	at     time.Time     // when left was computed
	end    time.Time     // the end of the current window; zero for a bucket
}

// PerMinute returns a full token bucket that holds one minute's limit.
func PerMinute(size int) Limit {
	return Limit{size: float64(size), left: float64(size), period: time.Minute, at: time.Now()}
}

// Window returns an unused fixed window. The first window ends after firstReset.
func Window(size int, length, firstReset time.Duration) Limit {
	now := time.Now()
	return Limit{size: float64(size), left: float64(size), period: length, at: now, end: now.Add(firstReset)}
}

// Spent returns the limit after other programs have used n units.
func (l Limit) Spent(n int) Limit {
	l.left -= float64(n)
	return l
}

func (l *Limit) advance(now time.Time) {
	if l.end.IsZero() {
		l.left = min(l.size, l.left+l.size*float64(now.Sub(l.at))/float64(l.period))
	}
	for !l.end.IsZero() && !now.Before(l.end) {
		l.left, l.end = l.size, l.end.Add(l.period)
	}
	l.at = now
}

// wait returns the least time in which the limit grants n units.
func (l *Limit) wait(n float64) time.Duration {
	periods := (n - l.left) / l.size
	switch {
	case periods <= 0:
		return 0
	case l.end.IsZero():
		return time.Duration(periods * float64(l.period))
	}
	return l.end.Sub(l.at) + time.Duration(math.Ceil(periods)-1)*l.period
}

// A LimitStyle is the way in which a provider reports a Quota. The quota is locked during the calls.
type LimitStyle interface {
	// report sets the rate-limit headers, which every response has.
	report(http.Header, *Quota)
	// reject returns the response to a call that fits only after wait.
	reject(c *Call, q *Quota, wait time.Duration) *Rejection
}

// A Quota is a Limiter for requests and tokens. It charges a call its InputTokens and MaxTokens on arrival, and refunds nothing.
type Quota struct {
	Style          LimitStyle
	Requests       Limit
	Tokens         Limit
	ChargeRejected bool // a rejected call also counts as a request

	mu sync.Mutex // guards the limits
}

// Admit implements Limiter.
func (q *Quota) Admit(c *Call) *Rejection {
	q.mu.Lock()
	defer q.mu.Unlock()
	tokens := c.InputTokens + c.MaxTokens
	wait := q.wait(1, tokens)
	var rejection *Rejection
	if wait == 0 {
		q.Requests.left--
		q.Tokens.left -= float64(tokens)
	} else {
		rejection = q.Style.reject(c, q, wait)
		if q.ChargeRejected {
			q.Requests.left = max(q.Requests.left-1, 0)
		}
	}
	q.Style.report(c.Header, q)
	return rejection
}

// Wait returns the least time in which the quota grants the requests and the tokens.
func (q *Quota) Wait(requests, tokens int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.wait(requests, tokens)
}

func (q *Quota) wait(requests, tokens int) time.Duration {
	now := time.Now()
	q.Requests.advance(now)
	q.Tokens.advance(now)
	return max(q.Requests.wait(float64(requests)), q.Tokens.wait(float64(tokens)))
}

func roundUp(d, unit time.Duration) string { return strconv.Itoa(int((d + unit - 1) / unit)) }

func whole(f float64) string { return strconv.Itoa(int(f)) }
