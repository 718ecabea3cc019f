package targets

import (
	"cmp"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/job"
)

var _ lending.Limits = (*Service)(nil)

// loan returns the net effect of the leases on a shared limit with the given terms. Borrowed shares end with any change
// of the terms, but lent shares stay lent. The caller holds p.mu.
func (p *Policy) loan(key lending.Key, terms lending.Terms) pace.Loan {
	if p.nodes == 1 && terms.Regions == 0 && !terms.Local.Lenient {
		return pace.Loan{}
	}
	b := p.balances[key]
	if b.Terms != terms {
		b.Borrowed = lending.Amount{}
	}
	loan := pace.Loan{Shares: b.Borrowed.Shares - b.Lent.Shares, Slots: b.Borrowed.Slots - b.Lent.Slots}
	if terms.Local.Scarce {
		loan = scarceLoan(b, terms)
	}
	loan.Hold = p.holdShared && !terms.Local.Lenient
	return loan
}

// scarceLoan is loan for a limit with fewer slots than nodes. The rate and the cost budget go with the slots, because a
// node without one cannot use them. Each node keeps a little, so that its limiter recovers between its turns.
func scarceLoan(b lending.Balance, terms lending.Terms) pace.Loan {
	own := terms.Slots()
	usable := max(own-b.Lent.Slots, 0) + b.Borrowed.Slots
	shares := b.Borrowed.Shares - b.Lent.Shares
	if !b.NoTurns {
		all := terms.Nodes * max(terms.Regions, 1)
		held := float64((usable+b.Excess)*all) / float64(terms.MaxConcurrent)
		shares = lending.Lendable * (min(held, float64(cmp.Or(terms.Local.Reachable, all))) - 1)
	} else if own == 0 {
		usable++
	}
	return pace.Loan{Shares: shares, Slots: usable - max(own, 1), Scarce: true}
}

// Watch sets the source of each limit's pace.Watcher.
func (s *Service) Watch(watcher func(lending.Key) pace.Watcher) {
	s.change(func(p *Policy) { p.watcher = watcher })
}

// Gained implements lending.Limits.
func (s *Service) Gained(key lending.Key) int {
	p := s.policy
	p.mu.RLock()
	defer p.mu.RUnlock()
	terms := p.termsAmong(p.sharers(), key)
	settled, _ := p.settledSlots(key, terms)
	return terms.Slots() - settled
}

// KeysOf returns the limits of a target that may be lent.
func KeysOf(host string) []lending.Key {
	keys := []lending.Key{{Host: host}, overrideKey(host)}
	if _, isPool := job.PoolOfHost(host); isPool {
		keys = append(keys, totalKey(host), lending.Key{Host: host, Part: lending.PartPublic})
	}
	return keys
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
			for _, key := range KeysOf(host) {
				if key.Receiver = receiver; s.Terms(key) != (lending.Terms{}) {
					keys = append(keys, key)
				}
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
	if !receiver && len(p.overrides) > 0 {
		return true
	}
	for _, t := range all.Hosts {
		if t.hasTotals() {
			return true
		}
	}
	return all.Default.hasTotals() || len(all.Pools) > 0 || !receiver && p.pools != nil && p.pools.AnyBut(nil)
}

// Demand implements lending.Limits.
func (s *Service) Demand(key lending.Key) queue.Demand {
	d := s.queueOf(key.Receiver).Demand(key.Host)
	ofMembers := key.Part == "" || key.Part == lending.PartPublic
	if id, ok := job.PoolOfHost(key.Host); ok && s.policy.pools != nil && ofMembers {
		d.Excess = s.policy.pools.ExcessShares(id, s.policy.PoolShare(id), key.Part == lending.PartPublic)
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

// SetStranded sets how many of a host's slots are occupied by streams from one backend that no queue counts. See
// package carry.
func (s *Service) SetStranded(host, backend string, slots int) {
	p := s.policy
	p.mu.Lock()
	if p.stranded == nil {
		p.stranded = map[string]map[string]int{}
	}
	if p.stranded[host] == nil {
		p.stranded[host] = map[string]int{}
	}
	p.stranded[host][backend] = slots
	if slots == 0 {
		delete(p.stranded[host], backend)
	}
	p.mu.Unlock()
	s.jobs.Rebalance(host)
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

// DividesSlots reports whether the nodes divide a target's concurrency limit.
func (s *Service) DividesSlots(host string) bool {
	return s.Terms(lending.Key{Host: host}).MaxConcurrent > 0
}
