package node

import (
	"context"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/rebalance"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// addBridgesV0130 registers the exchanges with the nodes of v0.13.0, which have no replicated table.
func (e *env) addBridgesV0130(peers *peerParts, limits *limitParts, models *modelParts) error {
	if peers.cluster == nil && peers.regions == nil {
		return nil
	}
	older := peers.ofV0130()
	overrides := pauses.NewBridgeV0130(limits.pauses, older)
	e.register(feature{Name: "pauses of v0.13.0", Run: overrides.Run, Routes: overrides.Routes()})
	hosts := knownhosts.BridgeV0130{Set: &limits.knownHosts, Table: peers.state}
	e.register(feature{
		Name: "known hosts of v0.13.0", Routes: peerRoute(knownhosts.PathV0130, hosts),
		Run: func(ctx context.Context) error {
			var sharing sync.WaitGroup
			sharing.Go(func() { hosts.Share(ctx, older.In(fanout.Region)) })
			sharing.Go(func() { hosts.Share(ctx, older.In(fanout.Fleet)) })
			sharing.Wait()
			return nil
		},
	})
	if models.revocations != nil && peers.cluster != nil {
		b := revocation.BridgeV0130{List: models.revocations, Members: older.In(fanout.Region)}
		e.register(feature{Name: "revocations of v0.13.0", Run: b.Run, Routes: peerRoute(revocation.PathV0130, b)})
	}
	if peers.returns != nil {
		b := rebalance.BridgeV0130{Mover: peers.returns, Members: older.In(fanout.Region)}
		e.register(feature{Name: "tombstones of v0.13.0", Run: b.Run, Routes: peerRoute(rebalance.TombstonesPathV0130, b)})
	}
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
