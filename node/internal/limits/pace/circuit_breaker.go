package pace

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Breaker is a target's circuit breaker for direct attempts, which bypass the queue. It opens when three consecutive attempts
// fail to connect, or when the response to a direct attempt signals overload. It closes when its cooldown ends. There is no
// half-open state: the next attempt is the probe.
//
// A Breaker does not hold back queued jobs, which are rate-limited and keep probing the target; see Budget.Hold. The zero Breaker is
// closed. A Breaker is not safe for concurrent use.
type Breaker struct {
	connectFailures int // connection failures since the last response, capped at maxConnectFailures
	unrecovered     bool
	kind            BreakerKind
	reason          BreakerReason
	since           time.Time // when it last opened
	until           time.Time // when it closes, or has closed
}

// maxConnectFailures is the number of consecutive connection failures that opens a breaker.
const maxConnectFailures = 3

// BreakerKind is the state of a breaker. It decides how direct attempts are handled.
type BreakerKind uint8

// The breaker states.
const (
	// BreakerClosed allows direct attempts.
	BreakerClosed BreakerKind = iota
	// BreakerQueue sends new requests to the target's queue.
	BreakerQueue
	// BreakerReroute lets another region serve new requests. If no region can, they join the target's queue.
	BreakerReroute
)

// BreakerKinds returns the open states of a breaker.
func BreakerKinds() []BreakerKind { return []BreakerKind{BreakerQueue, BreakerReroute} }

// String returns the name of the state as operators see it.
func (k BreakerKind) String() string { return enumName(k, "closed", "queue", "reroute") }

// BreakerReason is the cause that opened a breaker.
type BreakerReason uint8

// The causes that open a breaker.
const (
	// Unreached means that three consecutive attempts failed to connect.
	Unreached BreakerReason = iota
	// Overloaded means that a response's status or load report signalled overload.
	Overloaded
	// QueueActive means that the target reported that it is queueing requests itself.
	QueueActive
)

// String returns the name of the reason as operators see it.
func (r BreakerReason) String() string {
	return enumName(r, "upstream_unreachable", "upstream_overloaded", "queue_active")
}

// enumName returns the name of an enum value, or "unknown" if the value is out of range.
func enumName[T ~uint8](of T, words ...string) string {
	if int(of) < len(words) {
		return words[of]
	}
	return "unknown"
}

// Open returns the breaker's state at now and the time when it will close. The state is BreakerClosed if direct attempts are
// allowed.
func (b *Breaker) Open(now time.Time) (kind BreakerKind, until time.Time) {
	if !now.Before(b.until) {
		return BreakerClosed, time.Time{}
	}
	return b.kind, b.until
}

// Why returns the latest reason that opened the breaker or kept it open, and the time when it opened.
func (b *Breaker) Why() (reason BreakerReason, since time.Time) { return b.reason, b.since }

// Unrecovered reports whether the breaker last opened with BreakerReroute, and every response since was a server error.
func (b *Breaker) Unrecovered() bool { return b.unrecovered }

// observe records the outcome of an attempt. It returns the new state if the attempt opened the breaker, and BreakerClosed
// otherwise. An attempt that connected but got no response is ignored, because an unrelated limit or fault may have ended it.
func (b *Breaker) observe(s *Signal, c Cooldown, now time.Time) BreakerKind {
	switch {
	case s.Unreachable:
		if b.connectFailures = min(b.connectFailures+1, maxConnectFailures); b.connectFailures == maxConnectFailures {
			return b.trip(Overload{BreakerReroute, Unreached, 0}, c, now)
		}
	case s.Status != 0:
		b.connectFailures = 0
		b.unrecovered = b.unrecovered && s.Status >= http.StatusInternalServerError
		if s.Overload.Kind != BreakerClosed {
			return b.trip(s.Overload, c, now)
		}
	}
	return BreakerClosed
}

// trip opens the breaker or keeps it open. The most recent state and the latest closing time win.
func (b *Breaker) trip(o Overload, c Cooldown, now time.Time) (opened BreakerKind) {
	if !now.Before(b.until) {
		b.since, opened = now, o.Kind
	}
	b.kind, b.reason, b.unrecovered = o.Kind, o.Reason, o.Kind == BreakerReroute
	b.until = ratemath.Later(b.until, now.Add(c.duration(o.RetryAfter)))
	return opened
}

// Cooldown configures how long a breaker stays open. A field that is not positive takes its default.
type Cooldown struct {
	Default       time.Duration // cooldown if the target sends no Retry-After; default 5 s
	Multiplier    int           // factor applied to the target's Retry-After; default 3
	RetryAfterMax time.Duration // cap on Retry-After before it is multiplied; default 1 h
}

// duration returns the cooldown for the target's Retry-After value, which is 0 if the target sent none.
func (c Cooldown) duration(retryAfter time.Duration) time.Duration {
	if retryAfter <= 0 {
		return c.Default
	}
	return ratemath.Mul(int64(c.Multiplier), min(retryAfter, c.RetryAfterMax))
}

func (c Cooldown) withDefaults() Cooldown {
	if c.Default <= 0 {
		c.Default = 5 * time.Second
	}
	if c.Multiplier <= 0 {
		c.Multiplier = 3
	}
	if c.RetryAfterMax <= 0 {
		c.RetryAfterMax = time.Hour
	}
	return c
}
