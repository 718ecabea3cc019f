package targets

import (
	"cmp"
	"time"
)

// TotalConcurrent returns a host's max_concurrent as an override or the YAML file sets it, and not this node's share.
// divided reports whether other nodes have a share of it. Otherwise each node has the whole limit.
func (p *Policy) TotalConcurrent(host string) (total int, divided bool) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	key, own := totalKey(host), p.targets.For(host).MaxConcurrent
	if o := p.overrides[host].At(time.Now()); o.MaxConcurrent > 0 {
		key, own = overrideKey(host), o.MaxConcurrent
	}
	shared := p.terms(key).MaxConcurrent // another region may have a lower total
	return cmp.Or(shared, own), shared > 0
}
