package node

import "github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"

// addRetention lets a lowered retention free a full store. A default deletes nothing early, because a node that has started
// without its usual settings must not lose results.
func (n *Node) addRetention(p *parts) error {
	s := &retention.Sweeper{Logger: n.deps.Logger, Full: func() bool {
		v := p.gate.View()
		return v.DBMaxBytes > 0 && v.DBBytes >= v.DBMaxBytes || p.gate.DiskIsFull() || storeFull(p.local)
	}}
	if n.cfg.hasCompletedTTL() {
		s.CompletedTTL = n.cfg.CompletedTTL()
	}
	if n.cfg.hasFailedTTL() {
		s.FailedTTL = n.cfg.FailedTTL()
	}
	if p.replicator != nil {
		s.Changed = p.replicator.Changed
	}
	if s.Store, _ = p.local.(retention.Store); s.Store != nil && s.CompletedTTL+s.FailedTTL > 0 {
		p.register(feature{name: "retention", run: s.Run})
	}
	return nil
}

func (c *Config) hasCompletedTTL() bool {
	const defaultSeconds = 1800
	return c.completedTTLSet || c.CompletedTTLSeconds != defaultSeconds
}

func (c *Config) hasFailedTTL() bool {
	const defaultSeconds = 7200
	return c.failedTTLSet || c.FailedTTLSeconds != defaultSeconds
}
