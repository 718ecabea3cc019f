package targets

import (
	"context"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// writeTimeout is how long a request waits for its override to be stored.
	writeTimeout = 10 * time.Second
	// maxOverrides caps the number of hosts with an override. Overrides need not expire, and any client can create them.
	maxOverrides = 1000
	// maxExpiryWait is how long Run sleeps when no override is about to expire.
	maxExpiryWait = time.Hour
)

// update is a change to the override of one host.
type update struct {
	host         string
	edit         func(*store.Override) // modifies the host's current override
	resetTenants bool                  // also clear the slowdowns of the host's tenants
}

// Limit overrides the rate and the concurrency of the targets at a host. Zero limits restore the configured ones.
func (s *Service) Limit(ctx context.Context, host string, limits store.Override) error {
	return s.submit(ctx, update{host: host, resetTenants: true, edit: func(o *store.Override) {
		o.RPS, o.MaxConcurrent = limits.RPS, limits.MaxConcurrent
		o.LimitsUntil, o.Scope = limits.LimitsUntil, limits.Scope
	}})
}

// submit stores an update and applies it. An update that cannot start within writeTimeout is rejected. A write that has
// started continues after the request has timed out, so that the policy always matches the store.
func (s *Service) submit(ctx context.Context, u update) error {
	done := make(chan error, 1)
	detached := context.WithoutCancel(ctx)
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	select {
	case s.writing <- struct{}{}:
	case <-ctx.Done():
		return &fault.Error{
			Kind: fault.Unavailable, Detail: "override rejected: the previous override is still being stored",
			RetryAfter: writeTimeout, Err: ctx.Err(),
		}
	}
	go func() {
		defer func() { <-s.writing }()
		done <- s.apply(detached, u)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return &fault.Error{
			Kind: fault.Unavailable, Detail: "the override is not stored yet; it takes effect once the write completes",
			RetryAfter: time.Second, Err: ctx.Err(),
		}
	}
}

// apply writes an update to the store and then to the policy. The caller holds the writing slot.
func (s *Service) apply(ctx context.Context, u update) error {
	p, host := s.policy, u.host
	o := p.override(host)
	u.edit(&o)
	o.SetAt = time.Now().UnixMilli()
	if o.Empty() {
		o = store.Override{}
	}
	if err := p.checkCapacity(host, o); err != nil {
		return err
	}
	if err := p.store.Override(ctx, host, o); err != nil {
		return &fault.Error{Kind: fault.Unavailable, Detail: "the override could not be stored", RetryAfter: time.Second, Err: err}
	}
	p.mu.Lock()
	p.overrides[host] = o
	if o.Empty() {
		delete(p.overrides, host)
	}
	p.changes++
	p.mu.Unlock()
	p.logger.Info("target override changed", "host", host, "paused", o.Paused, "rps", o.RPS, "max_concurrent", o.MaxConcurrent,
		"until", o.LimitsUntil, "scope", o.Scope)
	s.reconfigure(func(h string) bool { return u.resetTenants && h == host })
	chans.Notify(s.changed)
	return nil
}

// checkCapacity rejects an override for a new host when maxOverrides hosts already have one.
func (p *Policy) checkCapacity(host string, o store.Override) error {
	p.mu.RLock()
	defer p.mu.RUnlock()
	count := len(p.overrides)
	if _, exists := p.overrides[host]; exists || o.Empty() || count < maxOverrides {
		return nil
	}
	return &fault.Error{
		Kind:   fault.Overloaded,
		Detail: fmt.Sprintf("%d hosts have overrides and the limit is %d; resume a target or remove its limits", count, maxOverrides),
		Limit:  &fault.Limit{Reason: "orders", Limit: maxOverrides, Current: int64(count)},
	}
}

// Run removes overridden limits when they expire. It returns when ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.changed:
		case <-time.After(s.policy.untilNextExpiry(time.Now())):
			s.policy.expire(time.Now())
			s.reconfigure(nil)
		}
	}
}

// untilNextExpiry returns the time until the next overridden limit expires, at most maxExpiryWait.
func (p *Policy) untilNextExpiry(now time.Time) time.Duration {
	p.mu.RLock()
	defer p.mu.RUnlock()
	wait := maxExpiryWait
	for _, o := range p.overrides {
		if o.LimitsUntil != 0 {
			wait = min(wait, max(time.UnixMilli(o.LimitsUntil).Sub(now), 0))
		}
	}
	return wait
}

// expire drops expired limits from memory. No write is needed, because the store skips expired limits when it loads overrides.
func (p *Policy) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	remaining := make(map[string]store.Override, len(p.overrides))
	for host, o := range p.overrides {
		if o = o.At(now); !o.Empty() {
			remaining[host] = o
		}
	}
	p.overrides = remaining
	p.changes++
}
