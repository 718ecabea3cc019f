package rebalance

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// TombstonesPathV0130 is the route at which v0.13.0 sends and receives tombstones, as a list of the pairs that it
// stores.
const TombstonesPathV0130 = "/internal/cluster/tombstones"

// BridgeV0130 exchanges tombstones with the members that run v0.13.0. That release has none from other regions.
type BridgeV0130 struct {
	Mover   *FinishedMover
	Members exchange.Peers
}

// Run sends new tombstones to those members, and all of them to one that may have missed some, until ctx ends.
func (b BridgeV0130) Run(ctx context.Context) error {
	table := b.Mover.Tombstones.Table
	var mu sync.Mutex // guards unsent
	var unsent []fleetstate.Record
	table.Watch(tombstoneKind, func(changed []fleetstate.Record) {
		mu.Lock()
		defer mu.Unlock()
		unsent = append(unsent, changed...)
	})
	var upToDate []string
	for range ctxtime.Rounds(ctx, tick) {
		mu.Lock()
		changed := unsent
		unsent = nil
		mu.Unlock()
		older := b.Members.PeerIDs()
		upToDate = slices.DeleteFunc(b.Mover.Cluster.ServingPeers(), func(peer string) bool {
			switch {
			case !slices.Contains(older, peer):
				return true
			case slices.Contains(upToDate, peer):
				return b.send(ctx, peer, changed) != nil
			}
			return b.send(ctx, peer, table.All(tombstoneKind)) != nil
		})
	}
	return nil
}

func (b BridgeV0130) send(ctx context.Context, peer string, tombstones []fleetstate.Record) error {
	for page := range slices.Chunk(tombstones, batchJobs) {
		var pairs []store.Pair
		for _, r := range page {
			pairs = append(pairs, store.Pair{Key: []byte(formerPrefix + r.Key), Value: strconv.AppendInt(nil, r.Expires, 10)})
		}
		if _, err := b.Mover.post(ctx, peer, TombstonesPathV0130, pairs); err != nil {
			return err
		}
	}
	return nil
}

// ServeHTTP serves TombstonesPathV0130.
func (b BridgeV0130) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var pairs []store.Pair
	if err := cbor.NewDecoder(r.Body).Decode(&pairs); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the tombstones cannot be read: "+err.Error())
		return
	}
	var tombstones []fleetstate.Record
	for _, p := range pairs {
		converted, _ := convertFormer(p) // an invalid pair names no job
		tombstones = append(tombstones, converted...)
	}
	b.Mover.Tombstones.Table.Merge(tombstones...)
}
