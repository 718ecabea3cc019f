package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// DefaultReconnectTimeout is how long a response is resumed without progress before the client gives up.
const DefaultReconnectTimeout = 30 * time.Second

const (
	minResumeDelay = 50 * time.Millisecond
	maxResumeDelay = 2 * time.Second
	// healthyAfter is how long a connection that waits for the target must last to count as progress.
	healthyAfter = 15 * time.Second
)

// reconnector paces the reconnects of one response, and ends them after a time without progress.
type reconnector struct {
	timeout             time.Duration
	failures            int
	deadline, lastStart time.Time
}

// reset records progress.
func (r *reconnector) reset() { r.failures = 0 }

// wait waits before the request that follows err. It reports false if the time is up or ctx has ended.
func (r *reconnector) wait(ctx context.Context, err error) bool {
	if !isDialError(err) && time.Since(r.lastStart) >= healthyAfter {
		r.reset()
	}
	if r.failures == 0 {
		r.deadline = time.Now().Add(r.timeout)
	}
	left := time.Until(r.deadline)
	delay := resumeDelay(r.failures)
	if e, ok := errors.AsType[*Error](err); ok {
		delay += e.Fault.RetryAfter
	}
	if left <= 0 || !ctxtime.Sleep(ctx, min(delay, left)) {
		return false
	}
	r.failures++
	r.lastStart = time.Now()
	return true
}

func resumeDelay(failures int) time.Duration {
	limit := backoff.Delay(failures, minResumeDelay, maxResumeDelay)
	return limit - rand.N(limit/2)
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// isTransient reports whether another request for a job's response may succeed after err.
func isTransient(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return !errors.Is(err, ErrForeign) && !errors.Is(err, errOverMaxBytes)
	}
	switch e.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	default:
		// An error without the node's message is a gateway's, which may not reach the node at the moment. A node that
		// cannot reach its peer sends Retry-After.
		return e.Status >= http.StatusInternalServerError && (e.Fault.Detail == http.StatusText(e.Status) || e.Fault.RetryAfter > 0)
	}
}
