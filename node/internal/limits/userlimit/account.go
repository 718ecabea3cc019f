// Package userlimit decides when a call may start under the limits that a route sets for its user. An Account has no clock and no lock.
//
// TPM ignores the size of the call that asks, so a user's small calls cannot starve a large one: it runs whole, and the next one waits.
// TokensPerDay is not made up for later, so a call starts only if its estimate fits.
package userlimit

import (
	"cmp"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

const (
	// defaultOutput is the expected length of a response until one was measured, if the request sets no limit.
	defaultOutput = 500
	// longOutput is the least that such a call reserves while it runs. Short responses so far do not rule out a burst of long ones.
	longOutput = 4096
	// outputWindow is about the number of calls whose lengths are averaged.
	outputWindow = 16
	// burst is the part of a minute's tokens that may start at once, so that a few small calls do not wait for each other.
	burst = time.Second
)

// Limits holds the limits of one user on a route. A zero field means no limit.
type Limits struct {
	MaxConcurrent int     `json:"max_concurrent,omitzero"`
	TPM           float64 `json:"tpm,omitzero"`
	TokensPerDay  int64   `json:"tokens_per_day,omitzero"`
}

// Call describes a call that has not started.
type Call struct {
	// Input is the estimated size of the prompt, or 0 if the call uses no tokens. MaxOutput is 0 if the request sets no limit.
	Input, MaxOutput float64
	// Cleared marks a call that these limits have allowed before, and that its target has delayed since. It does not wait for TPM again.
	Cleared bool
	// Yields marks a call that must leave a slot for a Cleared one.
	Yields bool
}

// needs returns the tokens that must be left of a daily limit: the prompt and a likely response. Agents state a max_tokens that they
// rarely reach, which must not keep them from the rest of a small limit.
func (c Call) needs(tokensPerDay int64) int64 {
	return int64(c.Input + min(cmp.Or(c.MaxOutput, defaultOutput), defaultOutput, float64(tokensPerDay)/10))
}

// Wait is the limit that delays a call. The zero Wait lets the call start.
type Wait struct {
	Reason waitreason.Reason
	// For is 0 if only the end of another call can end the wait. That may also shorten any other wait.
	For time.Duration
}

// Account is the state of one user on a route. The zero Account has no calls and no limits.
type Account struct {
	// Elsewhere is the load of the user on other nodes.
	Elsewhere Load

	limits Limits
	load   Load

	debt   float64 // the tokens that TPM had not covered yet at debtAt
	debtAt time.Time

	output  float64 // the average of the tokens that a call has used beyond its estimated prompt
	samples int
}

// Charge is what a running call counts for.
type Charge struct {
	input, expected float64
	reserved        int64
}

// SetLimits applies limits from now on.
func (a *Account) SetLimits(l Limits, now time.Time) {
	a.addDebt(0, now)
	a.limits = l
}

// Wait returns what delays a call. usedToday counts the tokens of the user's finished calls.
func (a *Account) Wait(c Call, usedToday int64, now time.Time) Wait {
	l, usesTokens := &a.limits, c.Input > 0
	load := a.load.Plus(a.Elsewhere)
	dailyLimitApplies := usesTokens && l.TokensPerDay > 0
	if dailyLimitApplies && usedToday+load.Reserved+c.needs(l.TokensPerDay) > l.TokensPerDay {
		return Wait{waitreason.UserTokensPerDay, resetAt(now).Sub(now)}
	}
	taken := load.Running
	if c.Yields {
		taken++
	}
	if l.MaxConcurrent > 0 && taken >= l.MaxConcurrent {
		return Wait{Reason: waitreason.UserConcurrency}
	}
	if usesTokens && l.TPM > 0 && !c.Cleared {
		if wait := ratemath.Seconds(a.debtLeft(now)/l.TPM*60) - burst; wait > 0 {
			return Wait{waitreason.UserTPM, wait}
		}
	}
	return Wait{}
}

// Start counts a call as running. TPM gets its likely size, because an error there is made up for later. TokensPerDay gets its
// largest size.
func (a *Account) Start(c Call, now time.Time) Charge {
	a.load.Running++
	if c.Input == 0 {
		return Charge{}
	}
	likely := cmp.Or(c.MaxOutput, defaultOutput)
	largest := max(cmp.Or(c.MaxOutput, longOutput), a.output)
	if a.samples > 0 {
		likely = min(a.output, cmp.Or(c.MaxOutput, a.output))
	}
	const maxReserved = 1 << 40 // keeps the sum from overflowing, whatever max_tokens a request states
	charge := Charge{input: c.Input, expected: c.Input + likely, reserved: int64(min(c.Input+largest, maxReserved))}
	a.load.Reserved += charge.reserved
	a.addDebt(charge.expected, now)
	return charge
}

// End replaces a call's estimates with the tokens that it has used, which are 0 if it was rejected or not sent.
func (a *Account) End(c Charge, tokens int64, now time.Time) {
	a.load.Running--
	a.load.Reserved -= c.reserved
	a.addDebt(float64(tokens)-c.expected, now)
	if tokens > 0 {
		a.samples = min(a.samples+1, outputWindow)
		a.output += (max(float64(tokens)-c.input, 0) - a.output) / float64(a.samples)
	}
}

// Load returns the load of the user on this node.
func (a *Account) Load() Load { return a.load }

// Idle reports whether the account delays no call that a new Account would not delay.
func (a *Account) Idle(now time.Time) bool { return a.load.Running == 0 && a.debtLeft(now) == 0 }

func (a *Account) debtLeft(now time.Time) float64 {
	if a.limits.TPM == 0 {
		return 0
	}
	return max(a.debt-now.Sub(a.debtAt).Minutes()*a.limits.TPM, 0)
}

func (a *Account) addDebt(tokens float64, now time.Time) {
	a.debt, a.debtAt = max(a.debtLeft(now)+tokens, 0), now
}

// resetAt returns the start of the next UTC day.
func resetAt(now time.Time) time.Time {
	const day = 24 * time.Hour
	return now.UTC().Truncate(day).Add(day)
}
