package node

import "github.com/aquifer-fleet/aquifer/internal/wire/protocol"

// memberProtocol returns the protocol version of a present or former member. The member list has it at once, unless
// that is static. The census has it after the member's first report. Until then, it is protocol.Oldest.
func (p *peerParts) memberProtocol(id string) protocol.Version {
	for _, m := range p.members() {
		if m.ID == id && m.Version != "" { // a static list has no version
			return m.Protocol
		}
	}
	return p.census.Protocol(id)
}

// regionProtocol returns the oldest protocol version of another region's responding nodes, because a request may reach
// any of them. If none responds, it returns the version in the region's latest report to the census.
func (p *peerParts) regionProtocol(region string) protocol.Version {
	if p.regions == nil {
		return protocol.Oldest
	}
	nodes := p.regions.Responding()[region]
	if len(nodes) == 0 {
		return p.census.RegionProtocol(region)
	}
	oldest := nodes[0].Protocol
	for _, n := range nodes {
		oldest = min(oldest, n.Protocol)
	}
	return oldest
}
