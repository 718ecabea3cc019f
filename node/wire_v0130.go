package node

import (
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// addBridgesV0130 registers the exchanges with the nodes of v0.13.0, which have no replicated table.
func (e *env) addBridgesV0130(peers *peerParts, limits *limitParts) error {
	if peers.cluster == nil && peers.regions == nil {
		return nil
	}
	older := peers.ofV0130()
	overrides := pauses.NewBridgeV0130(limits.pauses, older)
	e.register(feature{Name: "pauses of v0.13.0", Run: overrides.Run, Routes: overrides.Routes()})
	return nil
}

func (p *peerParts) ofV0130() fleetstate.PeersV0130 {
	lacksTable := func(scope fanout.Scope, id string) bool {
		if scope == fanout.Fleet {
			return !p.regionProtocol(id).Has(protocol.Table)
		}
		return !p.memberProtocol(id).Has(protocol.Table)
	}
	return fleetstate.PeersV0130{Members: p.otherMembers(), Regions: p.otherRegions(), LacksTable: lacksTable}
}
