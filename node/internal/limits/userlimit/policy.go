package userlimit

import (
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ReasonTokensPerDay is the fault.Limit.Reason of a call whose user has too few tokens left today. An SDK should not send it again.
const ReasonTokensPerDay = "user_tokens_per_day"

// Key identifies a user on a route.
type Key struct{ Route, User string }

// KeyOf returns the key whose limits apply to a request. It is zero for a job without a route, and for a call from another region,
// which has passed the limits there.
func KeyOf(r *job.Request) Key {
	if r.Call == nil || r.Call.Crossed {
		return Key{}
	}
	return Key{Route: r.Route, User: r.UserID}
}

// Policy provides the current limits and usage. The queue calls its functions with locks held. A nil Policy has no limits.
type Policy struct {
	Limits      func(Key) Limits
	TokensToday func(route, user string, now time.Time) int64
	// Covers reports whether a route to the target has limits for users.
	Covers func(target string) bool
	// Peers is nil without a cluster.
	Peers *Syncer
}

// LimitsOf returns the limits of a user on a route.
func (p *Policy) LimitsOf(k Key) Limits {
	if p == nil || k.Route == "" {
		return Limits{}
	}
	return p.Limits(k)
}

// Exhausted returns a fault if a call needs more tokens than its user has left today. Only finished calls count here, because running
// ones may use less than they have reserved.
func (p *Policy) Exhausted(k Key, c *job.Call, now time.Time) error {
	limit := p.LimitsOf(k).TokensPerDay
	if limit == 0 || c.InputTokens == 0 {
		return nil
	}
	used := p.TokensToday(k.Route, k.User, now)
	needed := Call{Input: c.InputTokens, MaxOutput: c.MaxOutputTokens}.needs(limit)
	if used+needed <= limit {
		return nil
	}
	reset := resetAt(now)
	return &fault.Error{
		Kind: fault.Overloaded, RetryAfter: reset.Sub(now), Limit: &fault.Limit{Reason: ReasonTokensPerDay, Limit: limit, Current: used},
		Detail: fmt.Sprintf("the call needs about %d tokens, and user %q has %d left of the tokens_per_day of %d on route %q; it resets at %s",
			needed, k.User, max(limit-used, 0), limit, k.Route, reset.Format(time.RFC3339)),
	}
}

// Activity describes unfinished calls of a user on a route.
type Activity struct {
	Key
	Waiting, Running int
	// LongestWait and Reason are those of the oldest waiting call.
	LongestWait time.Duration
	Reason      waitreason.Reason
}

// Add includes further calls in a.
func (a *Activity) Add(other Activity) {
	if other.Waiting > 0 && (a.Waiting == 0 || other.LongestWait > a.LongestWait) {
		a.LongestWait, a.Reason = other.LongestWait, other.Reason
	}
	a.Waiting += other.Waiting
	a.Running += other.Running
}
