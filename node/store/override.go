package store

import (
	"context"
	"time"
)

// Overrides stores the overrides that operators have set for targets.
type Overrides interface {
	// Override sets or replaces the override for host, which is a normalized host[:port]. The zero Override deletes the override.
	// The write is as durable as the store's configuration says.
	Override(ctx context.Context, host string, o Override) error
	// Overrides returns all overrides by host. It omits limits that have expired at now.
	Overrides(ctx context.Context, now time.Time) (map[string]Override, error)
}

// Override is an operator's pause or limits for a target. It takes precedence over the configuration and over the target's own
// headers.
type Override struct {
	Paused        bool    // no requests are sent to the target
	RPS           float64 // requests per second; 0 means not overridden
	MaxConcurrent int     // 0 means not overridden
	// LimitsUntil is when RPS and MaxConcurrent expire, in Unix ms. Zero means that they last until they are removed.
	LimitsUntil int64
	SetAt       int64 // Unix ms
	// Scope is "node", "region" or "fleet": the nodes for which RPS and MaxConcurrent are totals. Releases up to
	// v0.13.0 have stored none. Such limits apply to each node, and only to the target's own queue.
	Scope string
}

// At returns the override as it applies at now, without limits that have expired.
func (o Override) At(now time.Time) Override {
	if o.LimitsUntil != 0 && o.LimitsUntil <= now.UnixMilli() {
		o.RPS, o.MaxConcurrent, o.LimitsUntil, o.Scope = 0, 0, 0, ""
	}
	return o
}

// Empty reports whether the override sets neither a pause nor a limit.
func (o Override) Empty() bool { return !o.Paused && o.RPS == 0 && o.MaxConcurrent == 0 }
