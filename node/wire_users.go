package node

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/api/users"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// userWiring builds the deletion of users. No other subject uses it.
type userWiring struct {
	*env
	storage   *storageParts
	telemetry *telemetryParts
	jobs      *jobParts
	peers     *peerParts
	sockets   *socketParts
	intake    *intakeParts
	batches   *batchParts
}

func (w *userWiring) build(context.Context) error {
	local := &w.peers.erasure
	*local = erasure.Local{
		Jobs: w.jobs.records, Control: w.intake.webhooks, Mute: w.jobs.completion.Mute, Batches: w.batches.service,
		Sessions: w.sockets.sessions, Usage: w.telemetry.ledger,
	}
	local.KeptKeys = w.storage.keptKeys
	if w.storage.valkey != nil {
		local.UsageCopies = w.storage.valkey
	}
	service := &erasure.Service{
		Local: local, NodeID: w.cfg.memberID(), Region: w.cfg.Regions.Self, Peers: &w.peers.fanout,
		Ready: func() error { return nil }, Absent: w.absentMembers, Operations: w.peers.operations,
	}
	if w.peers.cluster != nil {
		service.Ready = w.peers.cluster.Ready
	}
	routes := []mux.Route{users.DeleteRoute(service, w.deps.Logger)}
	if w.peers.cluster != nil || w.peers.regions != nil {
		routes = append(routes, peerRoute(erasure.Path, service)...)
	}
	w.register(feature{Name: "user deletion", Routes: routes, Configure: func(c *api.Config) {
		service.Restoring = func() bool { return c.Unrestored != nil && c.Unrestored() != "" }
		if c.Delete == nil {
			return
		}
		local.Delete = func(ctx context.Context, keys map[job.ID]job.Key) error {
			ids := make(map[job.ID]bool)
			for id := range keys {
				ids[id] = true
			}
			w.via.Load().Answers().Delete(ids)
			return c.Delete(ctx, keys)
		}
	}})
	return nil
}

// absentMembers implements erasure.Service.Absent.
func (w *userWiring) absentMembers() (ids []string) {
	if c := w.peers.cluster; c != nil {
		ids = c.Unaccounted(nil)
		if w.sockets.usesDisk() {
			ids = append(ids, c.TranscriptHolders(nil)...)
		}
	}
	if w.storage.replicator != nil {
		ids = append(ids, w.storage.replicator.Group().Absent()...)
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}
