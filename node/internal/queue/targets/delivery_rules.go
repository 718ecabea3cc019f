package targets

import "github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"

// TargetDelivery returns the rules for a host's jobs.
func (p *Policy) TargetDelivery(host string) delivery.Rules {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.targets.For(host).delivery()
}

// ReceiverDelivery returns the rules for a host's webhooks.
func (p *Policy) ReceiverDelivery(host string) delivery.Rules {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.webhooks.For(host).delivery()
}

func (t Target) delivery() delivery.Rules {
	return delivery.Rules{
		MaxRetries: t.MaxRetries, HasMaxRetries: t.HasMaxRetries,
		Require2xx: t.Require2xx, AllowNon2xx: t.AllowNon2xx, MaxConcurrentPerTenant: t.MaxConcurrentPerTenant,
	}
}
