package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// addReplication replaces the node's store with one that copies its jobs. It must come before any part that writes jobs.
func (w *storageWiring) addReplication() error {
	if !w.cfg.Replication.inValkey() {
		return nil
	}
	local, ok := w.local.(replication.Local)
	if !ok {
		return errors.New("AQUIFER_REPLICATION needs a store with the methods InsertDelayed, Finished and Import")
	}
	c := replication.Config{
		Local: local, NodeID: w.cfg.memberID(), Takeover: seconds(w.cfg.Replication.TakeoverSeconds), Recovery: w.recovery,
		Backlog: w.backlog, Logger: w.deps.Logger, Registerer: w.deps.Registry,
	}
	if err := w.addValkeyCopies(c); err != nil {
		return err
	}
	r := w.replicator
	w.store, w.superseded = r.Store(), r.Superseded()
	var routes []mux.Route
	if w.cfg.Cluster.Enabled {
		routes = peerRoute(replication.Path, r)
	}
	w.register(feature{
		Name:   "replication",
		Routes: routes,
		Ready:  r.Ready,
		Configure: func(c *api.Config) {
			c.Orphan, c.TakeOver = r.Orphan, r.Group().TakeOver
			c.CheckAbsent, c.Unrestored, c.ConfirmCancelled = r.CheckAbsent, r.Unrestored, r.ConfirmCancelled
		},
		Health: func(h *api.Health) { h.Replication = new(r.Status()) },
		Run:    r.Run,
		Stop:   func(deadline time.Time) error { r.Flush(deadline); return nil },
	})
	return nil
}

// addValkeyCopies builds a Replicator whose copies are in Valkey.
func (w *storageWiring) addValkeyCopies(c replication.Config) (err error) {
	settings := replication.ValkeyConfig{
		Target: w.valkeyTarget(w.cfg.Valkey.URL), Group: w.cfg.Replication.Group, Cluster: w.cfg.Cluster.describe(),
		Address: w.cfg.Cluster.self().Address, WaitReplicas: w.cfg.Replication.WaitReplicas,
	}
	if w.cfg.Regions.enabled() {
		settings.Region = w.cfg.Regions.Self
		settings.Group += "/" + settings.Region
	}
	c.Keys = w.cfg.Replication.Keys
	if w.valkey, err = replication.NewValkey(c, settings); err != nil {
		return fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	w.replicator = w.valkey.Replicator
	w.register(feature{Name: "copies in Valkey", Diagnose: w.valkey.Diagnose, Close: w.valkey.Close})
	return nil
}
