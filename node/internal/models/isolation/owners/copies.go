package owners

import (
	"context"
	"maps"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// Copies keeps records outside the nodes, because a node with replication may have no persistent disk. A Syncer treats it as one
// more peer.
type Copies interface {
	// ExchangeOwners stores those records that are later than their copies, and returns the wanted ones. epoch changes when the
	// copies are lost.
	ExchangeOwners(ctx context.Context, records Records, wanted []Key) (found Records, epoch string, err error)
}

// copiesID stands for Copies among the peers. No member has an empty ID.
const copiesID = ""

type withCopies struct{ exchange.Peers }

// PeerIDs implements exchange.Peers.
func (p withCopies) PeerIDs() []string {
	if p.Peers == nil {
		return []string{copiesID}
	}
	return append(slices.Clip(p.Peers.PeerIDs()), copiesID)
}

func (s *Syncer) send(ctx context.Context, id string, request message) (message, error) {
	if id != copiesID {
		return exchange.Send(ctx, s.Peers, id, PeerPath, request)
	}
	records := maps.Clone(request.Records)
	maps.DeleteFunc(records, func(_ Key, r Record) bool { return r.Unstored }) // agents make too many to keep in memory
	found, epoch, err := s.copies.ExchangeOwners(ctx, records, request.Wanted)
	return message{Records: found, Process: epoch}, err
}
