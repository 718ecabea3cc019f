package targets

import (
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var _ lending.Limits = (*Service)(nil)

// terms returns the terms on which a limit is lent, or the zero Terms if it is not. A pool has one slot for each
// node, which stands for the node's share of every member's concurrency limit. The caller holds p.mu.
func (p *Policy) terms(key lending.Key) lending.Terms {
	all := p.targets
	if key.Receiver {
		all = p.webhooks
	}
	t := all.For(key.Host)
	switch _, isPool := job.PoolOfHost(key.Host); {
	case p.nodes < 2 || !t.Shared && !isPool:
		return lending.Terms{}
	case isPool:
		return lending.Terms{Nodes: p.nodes, MaxConcurrent: p.nodes}
	}
	return lending.Terms{Nodes: p.nodes, RPS: t.RPS, MaxConcurrent: t.MaxConcurrent, CostPerMinute: t.Metering.CostPerMinute}
}

// loan returns the net effect of the leases on a shared limit. Borrowed shares end with any change of the terms, but lent
// shares stay lent. The caller holds p.mu.
func (p *Policy) loan(key lending.Key) pace.Loan {
	if p.nodes == 1 {
		return pace.Loan{}
	}
	b := p.balances[key]
	if b.Terms != p.terms(key) {
		b.Borrowed = lending.Amount{}
	}
	return pace.Loan{Shares: b.Borrowed.Shares - b.Lent.Shares, Slots: b.Borrowed.Slots - b.Lent.Slots, Hold: p.holdShared}
}

// Terms implements lending.Limits.
func (s *Service) Terms(key lending.Key) lending.Terms {
	s.policy.mu.RLock()
	defer s.policy.mu.RUnlock()
	return s.policy.terms(key)
}

// Waiting implements lending.Limits.
func (s *Service) Waiting() []lending.Key {
	var keys []lending.Key
	for _, receiver := range []bool{false, true} {
		if !s.policy.anyShared(receiver) {
			continue
		}
		for _, host := range s.queueOf(receiver).WaitingHosts() {
			if key := (lending.Key{Host: host, Receiver: receiver}); s.Terms(key) != (lending.Terms{}) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

// anyShared reports whether any target, or any webhook receiver, has shared limits. Those of a pool always are.
func (p *Policy) anyShared(receiver bool) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	all := p.targets
	if receiver {
		all = p.webhooks
	}
	for _, t := range all.Hosts {
		if t.Shared {
			return true
		}
	}
	return all.Default.Shared || !receiver && p.pools != nil && !p.pools.Empty()
}

// Demand implements lending.Limits.
func (s *Service) Demand(key lending.Key) queue.Demand {
	d := s.queueOf(key.Receiver).Demand(key.Host)
	if id, ok := job.PoolOfHost(key.Host); ok && s.policy.pools != nil {
		share := s.policy.PoolShare(id)
		d.Excess = max(s.policy.pools.SharesInUse(id, share.Nodes)-share.Slots, 0)
	}
	return d
}

// SetBalance implements lending.Limits.
func (s *Service) SetBalance(key lending.Key, b lending.Balance) {
	p := s.policy
	p.mu.Lock()
	if b == (lending.Balance{Terms: b.Terms}) {
		delete(p.balances, key)
	} else {
		p.balances[key] = b
	}
	p.mu.Unlock()
	s.queueOf(key.Receiver).Rebalance(key.Host)
}

// HoldShared implements lending.Limits.
func (s *Service) HoldShared(hold bool) {
	s.policy.mu.Lock()
	s.policy.holdShared = hold
	s.policy.mu.Unlock()
	s.reconfigure(nil)
}

func (s *Service) queueOf(receiver bool) *queue.Queue {
	if receiver {
		return s.webhooks
	}
	return s.jobs
}
