package targets

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// DefaultRPS and DefaultMaxConcurrent are the limits of a host if the YAML file sets none.
const (
	DefaultRPS           = 2
	DefaultMaxConcurrent = 1
)

// RouteRPS is the rate limit of a route's host if the YAML file sets none.
const RouteRPS = 10_000

// Config configures a Policy.
type Config struct {
	// Targets and Webhooks are the limits from the YAML file.
	Targets, Webhooks Targets
	// HintTTL is how long a limit that a target has requested stays in effect.
	HintTTL time.Duration
	// Idle is how long a target must have had no work before slow start applies again.
	Idle time.Duration
	// BackoffMax caps the time between two attempts of held work.
	BackoffMax time.Duration
	// Cooldown sets how long circuit breakers stay open.
	Cooldown pace.Cooldown
	// Store persists the overrides.
	Store  store.Overrides
	Logger *slog.Logger
}

// Policy holds the limits in effect for each target and each webhook receiver. Overrides apply to targets only.
// A Policy is safe for concurrent use, and only a Service changes it.
type Policy struct {
	store         store.Overrides
	logger        *slog.Logger
	hintTTL, idle time.Duration
	backoffMax    time.Duration
	cooldown      pace.Cooldown
	pools         Pools // nil before SetPools

	mu        sync.RWMutex // guards the fields below
	targets   Targets
	webhooks  Targets
	ports     portMismatches            // for targets only
	overrides map[string]store.Override // by host
	stranded  map[string]map[string]int // by host and backend; see Service.SetStranded
	nodes     int                       // how many nodes divide the shared limits; 0 while the number is unknown
	division  division
	former    []formerSharers
	listed    map[string]listedPool // by pool host
	addresses addresses             // it has its own lock
	changes   int                   // counts the changes of anything that decides a share

	balances   map[lending.Key]lending.Balance // the shared limits with leases
	watcher    func(lending.Key) pace.Watcher  // nil before Service.Watch
	holdShared bool                            // nothing is sent to hosts with shared limits
}

// LoadPolicy returns a Policy with the configured limits and the stored overrides.
func LoadPolicy(ctx context.Context, c Config) (*Policy, error) {
	overrides, err := c.Store.Overrides(ctx, time.Now())
	if err != nil {
		return nil, fmt.Errorf("load target overrides: %w", err)
	}
	p := &Policy{
		store: c.Store, logger: c.Logger, hintTTL: c.HintTTL, idle: c.Idle, backoffMax: c.BackoffMax, cooldown: c.Cooldown,
		targets: c.Targets, webhooks: c.Webhooks, ports: newPortMismatches(c.Targets), overrides: map[string]store.Override{}, nodes: 1,
		balances: map[lending.Key]lending.Balance{},
	}
	p.listPools()
	for host, o := range overrides {
		if !strings.HasPrefix(host, pauses.OverridePrefix) {
			p.overrides[host] = o
		}
	}
	return p, nil
}

// TargetTimeout returns the attempt timeout for a host that a job is about to be sent to. It logs one warning if the YAML
// file lists the host only with another port.
func (p *Policy) TargetTimeout(host string) time.Duration {
	p.mu.RLock()
	targets, ports := p.targets, p.ports
	p.mu.RUnlock()
	t, listed := targets.lookup(host)
	if !listed {
		ports.warn(p.logger, host)
	}
	return t.Timeout
}

// ReceiverTimeout returns the attempt timeout for a webhook receiver.
func (p *Policy) ReceiverTimeout(host string) time.Duration {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.webhooks.For(host).Timeout
}

// Adaptive reports whether a host is configured with max_concurrent: auto.
func (p *Policy) Adaptive(host string) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.targets.For(host).Adaptive
}

// Unlimited reports whether neither the YAML file nor an override sets a fixed limit for the host of a route.
func (p *Policy) Unlimited(host string) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	t := p.targets.For(host)
	defaultRate := t.Metering.StartRPS > 0 && (t.RPS == RouteRPS || t.RPS >= defaultPoolRPS)
	paced := t.Metering.CostPerMinute > 0 || t.TenantHints || t.SlowStart
	return defaultRate && !paced && t.MaxConcurrent == pace.RouteMaxConcurrent && p.overrides[host].At(time.Now()).Empty()
}

// atDefaults reports which limits of a host have their built-in values and no override.
func (p *Policy) atDefaults(host string) (rps, maxConcurrent bool) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	t, o := p.targets.For(host), p.overrides[host].At(time.Now())
	rps, maxConcurrent = t.RPS == DefaultRPS, t.MaxConcurrent == DefaultMaxConcurrent
	if _, isPool := job.PoolOfHost(host); isPool || t.Metering.StartRPS > 0 { // pools and routes have other defaults
		rps, maxConcurrent = !isPool && t.RPS == RouteRPS, false
	}
	maxConcurrent = maxConcurrent || t.Jobs.MaxConcurrent > 0
	return rps && !t.Written.RPS && o.RPS == 0, maxConcurrent && !t.Written.MaxConcurrent && o.MaxConcurrent == 0
}

// Override returns the pause and the limits that an operator has set for the host.
func (p *Policy) Override(host string) store.Override {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.overrides[host].At(time.Now())
}

// Paused reports whether an operator has paused the host.
func (p *Policy) Paused(host string) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.overrides[host].Paused
}

// TargetSettings returns the pacing settings of a target.
func (p *Policy) TargetSettings(host string) pace.Settings {
	p.mu.RLock()
	defer p.mu.RUnlock()
	t := p.targets.For(host)
	s := p.settings(totalKey(host), t)
	s.Metering, s.HoldWhileDown, s.AwaitRestart = t.Metering, t.HoldWhileDown, t.AwaitRestart
	s.Metering.CostPerMinute = cmp.Or(p.terms(totalKey(host)).CostPerMinute, t.Metering.CostPerMinute)
	s.HostWide, s.Jobs, s.AdaptivePlain = t.HostWide, t.Jobs, t.AdaptivePlain
	s = p.withOverride(host, s)
	for _, slots := range p.stranded[host] {
		s.Parts.Loan.Unavailable += slots
	}
	return p.capToPool(host, s)
}

// ReceiverSettings returns the pacing settings of a webhook receiver.
func (p *Policy) ReceiverSettings(host string) pace.Settings {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.settings(lending.Key{Host: host, Receiver: true}, p.webhooks.For(host))
}

// settings converts configured limits to pacing settings. The caller holds p.mu.
func (p *Policy) settings(key lending.Key, t Target) pace.Settings {
	s := pace.Settings{
		RPS: t.RPS, MaxConcurrent: t.MaxConcurrent, Adaptive: t.Adaptive, SlowStart: t.SlowStart, TenantHints: t.TenantHints,
		Parts:   pace.Parts{RPS: 1, MaxConcurrent: 1},
		HintTTL: p.hintTTL, Idle: p.idle, Breaker: p.cooldown,
	}
	if terms := p.terms(key); terms != (lending.Terms{}) {
		s.RPS = cmp.Or(terms.RPS, s.RPS) // another region may have a lower total
		s.MaxConcurrent = cmp.Or(terms.MaxConcurrent, s.MaxConcurrent)
		s.Parts = partsOf(terms)
		s.Parts.Loan = p.loan(key, terms)
		if p.watcher != nil && terms.MaxConcurrent > 0 {
			s.Parts.Loan.Watcher = p.watcher(key)
		}
	} else if t.Shared {
		s.Parts = p.divisors()
		s.Parts.Loan = p.loan(key, terms)
	}
	s.Parts.Loan.Hold = s.Parts.Loan.Hold || p.mayLackSlot(key, t)
	if t.ShareByUse {
		s.Fairness = pace.ByUse
	}
	return s
}

// override returns the override in effect for a host, or the zero Override.
func (p *Policy) override(host string) store.Override {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.overrides[host].At(time.Now())
}

// Overrides returns the overrides in effect, by host.
func (p *Policy) Overrides() map[string]store.Override {
	p.mu.RLock()
	defer p.mu.RUnlock()
	all := make(map[string]store.Override)
	for host, o := range p.overrides {
		if o = o.At(time.Now()); !o.Empty() {
			all[host] = o
		}
	}
	return all
}
