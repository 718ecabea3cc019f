package fleetstate

import (
	"context"
	"errors"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// v0.13.0 has no table. Each package whose records it needs has a file of this name, which speaks its protocol.

// PeersV0130 finds the peers that run v0.13.0. The scope Region stands for members, and Fleet for other regions.
type PeersV0130 struct {
	Members, Regions exchange.Peers
	// LacksTable reports whether a member, or any node of a region, has a protocol version without the table.
	LacksTable func(scope fanout.Scope, id string) bool
}

// In returns those members or regions.
func (p PeersV0130) In(scope fanout.Scope) exchange.Peers {
	all := p.Members
	if scope == fanout.Fleet {
		all = p.Regions
	}
	return filteredPeers{all, func(id string) bool { return !p.LacksTable(scope, id) }}
}

type filteredPeers struct {
	exchange.Peers
	omit func(id string) bool
}

func (f filteredPeers) PeerIDs() []string {
	return slices.DeleteFunc(slices.Clone(f.Peers.PeerIDs()), f.omit)
}

// catchUpV0130 gets the pauses and limits of a peer, and reports whether that had caught up itself.
type catchUpV0130 = func(ctx context.Context, scope fanout.Scope, id string) (informed bool, err error)

// CatchUpWithV0130 sets what a node that starts does with a peer that has no table. It must be called before Run.
func (t *Table) CatchUpWithV0130(catchUp catchUpV0130) { t.v0130 = catchUp }

// catchUpWith is exchangeWithAll with that fallback. It goes by the response, because a node that has just started may
// not have the versions of its peers yet.
func (t *Table) catchUpWith(
	ctx context.Context, peers exchange.Peers, peerOf func(id string) peer,
) (responses map[string]message, failed []string) {
	return exchange.AskAll(peers, func(id string) (message, error) {
		p := peerOf(id)
		response, err := t.exchange(ctx, p, false)
		if t.v0130 == nil || !errors.Is(err, errors.ErrUnsupported) {
			return response, err
		}
		informed, err := t.v0130(ctx, p.scope, id)
		if err == nil {
			t.catchUp.reached(informed)
		}
		return message{}, err
	})
}
