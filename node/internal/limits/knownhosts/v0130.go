package knownhosts

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

const (
	// PathV0130 is the route at which v0.13.0 exchanges its hosts.
	PathV0130    = "/internal/cluster/known-hosts"
	timeoutV0130 = 2 * time.Second
)

type messageV0130 struct {
	Hosts    days `cbor:"1,keyasint,omitempty"`
	WantsAll bool `cbor:"2,keyasint,omitempty"`
}

// BridgeV0130 exchanges the hosts with the nodes of v0.13.0.
type BridgeV0130 struct {
	Set   *Set
	Table *fleetstate.Table
}

// changedSince returns the hosts whose days differ from earlier ones.
func (b BridgeV0130) changedSince(earlier days) days {
	b.Set.mu.Lock()
	defer b.Set.mu.Unlock()
	changed := make(days)
	for host, day := range b.Set.hosts {
		if day != earlier[host] {
			changed[host] = day
		}
	}
	return changed
}

// Share gets the hosts of each new peer, and sends it all changes until ctx ends.
func (b BridgeV0130) Share(ctx context.Context, peers exchange.Peers) {
	rounds := &exchange.Rounds[days]{Peers: peers, Enabled: func() bool { return true }}
	rounds.Update = func(ctx context.Context, id string, sent *days) {
		request := messageV0130{Hosts: b.changedSince(*sent), WantsAll: *sent == nil}
		if !request.WantsAll && len(request.Hosts) == 0 {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, timeoutV0130)
		defer cancel()
		response, err := exchange.Send(ctx, peers, id, PathV0130, request)
		if err != nil {
			return
		}
		if request.WantsAll {
			*sent = make(days)
		}
		maps.Copy(*sent, request.Hosts)
		b.Table.Merge(response.Hosts.records()...)
	}
	_ = rounds.Run(ctx) // it returns nil
}

// ServeHTTP serves PathV0130.
func (b BridgeV0130) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request messageV0130) (response messageV0130, _ error) {
		if request.WantsAll {
			response.Hosts = b.changedSince(nil)
		}
		b.Table.Merge(request.Hosts.records()...)
		return response, nil
	})
}
