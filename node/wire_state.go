package node

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// openState loads the table that the fleet replicates. The cluster and the regions are built later, so the table
// reaches them through callbacks.
func (w *peerWiring) openState(ctx context.Context) (err error) {
	c := fleetstate.Config{
		Self: fleetstate.NodeName{ID: w.cfg.memberID()}, Store: w.storage.pairs, Logger: w.deps.Logger,
		Sync:     w.storage.local.Sync,
		Unlisted: func() bool { return w.storage.valkey != nil && len(w.storage.valkey.Strangers()) > 0 },
		Released: func() { w.jobs.queue.Reconfigure(nil) },
	}
	if w.cfg.Cluster.Enabled {
		c.Members = laterMembers{w.peerParts}
	}
	if w.cfg.Regions.enabled() {
		c.Self.Region, c.Regions = w.cfg.Regions.Self, laterRegions{w.peerParts}
	}
	if w.state, err = fleetstate.Open(ctx, c); err != nil {
		return err
	}
	f := feature{Name: "fleet state", Run: w.state.Run, Diagnose: w.diagnoseState}
	f.Stop = flushOnStop(func(ctx context.Context) { _ = w.state.Save(ctx) }) // the peers have what it cannot store
	if c.Members != nil || c.Regions != nil {
		f.Routes = peerRoute(fleetstate.Path, w.state)
	}
	w.register(f)
	return nil
}

func (w *peerWiring) diagnoseState(f *fleetwire.Findings) {
	if w.state.MayLack() {
		f.Noticef("Node %s has reached no other node since its start. It may lack pauses, limits and stored "+
			"operations until it does.", w.cfg.memberID())
	}
}

// laterMembers is the fleetstate.Members of a cluster that is not built yet.
type laterMembers struct{ peers *peerParts }

func (m laterMembers) PeerIDs() []string { return m.peers.cluster.PeerIDs() }

func (m laterMembers) Ready() error { return m.peers.cluster.Ready() }

func (m laterMembers) Post(ctx context.Context, id, path string, body []byte) ([]byte, error) {
	return m.peers.cluster.Post(ctx, id, path, body)
}

// laterRegions is the fleetstate.Regions of a router that is not built yet.
type laterRegions struct{ peers *peerParts }

func (r laterRegions) regions() exchange.Regions { return exchange.Regions{Router: r.peers.regions} }

func (r laterRegions) PeerIDs() []string { return r.regions().PeerIDs() }

func (r laterRegions) AllAsleep() bool { return r.regions().AllAsleep() }

func (r laterRegions) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	return r.regions().Post(ctx, region, path, body)
}
