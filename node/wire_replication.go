package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/holder"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addReplication replaces the node's store with one that copies its jobs. It must come before any part that writes jobs.
func (w *storageWiring) addReplication() error {
	atHolder := w.cfg.copiesToHolder() && w.deps.OpenStore == nil
	if !atHolder {
		w.removeHeldCopies()
	}
	if !atHolder && !w.cfg.Replication.inValkey() {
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
	add := w.addValkeyCopies
	if atHolder {
		add = w.addHolderCopies
	}
	if err := add(c); err != nil {
		return err
	}
	r := w.replicator
	w.store, w.superseded = r.Store(), r.Superseded()
	if w.keptKeys != nil {
		w.keptKeys = r.Keys(w.keptKeys)
	}
	var routes []mux.Route
	if w.cfg.Cluster.Enabled {
		routes = peerRoute(replication.Path, r)
	}
	w.register(feature{
		Name:   "replication",
		Routes: routes,
		Ready:  r.Ready,
		Configure: func(c *api.Config) {
			c.NodeID, c.Orphan, c.TakeOver = w.cfg.memberID(), r.Orphan, r.Group().TakeOver
			c.CheckAbsent, c.Unrestored, c.ConfirmCancelled = r.CheckAbsent, r.Unrestored, r.ConfirmCancelled
		},
		Run:  r.Run,
		Stop: func(deadline time.Time) error { r.Flush(deadline); return nil },
	})
	return nil
}

// addValkeyCopies builds a Replicator whose copies are in Valkey.
func (w *storageWiring) addValkeyCopies(c replication.Config) (err error) {
	settings := replication.ValkeyConfig{
		Target: w.valkeyTarget(w.cfg.Valkey.URL), Group: w.cfg.Replication.Group, Cluster: w.cfg.Cluster.describe(),
		Address: w.cfg.Cluster.self().Address, WaitReplicas: w.cfg.Replication.WaitReplicas,
		Prefix: w.cfg.keyPrefixes().copies,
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
	w.register(feature{
		Name: "copies in Valkey", Diagnose: w.valkey.Diagnose, Close: w.valkey.Close,
		Health: func(h *api.Health) { h.Replication = new(w.valkey.Status()) },
	})
	return nil
}

// copiesDir has the copies that the node holds for other members. Backups leave it out.
const copiesDir = "copies"

// addHolderCopies builds a Replicator whose copies are on another member, and holds the copies of others.
func (w *storageWiring) addHolderCopies(c replication.Config) error {
	s, err := holder.Open(holder.Config{
		Self: w.cfg.Cluster.self(), FS: w.deps.FS, Dir: w.dataPath(copiesDir), MaxBytes: max(w.dbLimit(), 0),
		Replication: c, Logger: w.deps.Logger,
	})
	if err != nil {
		return fmt.Errorf("open the copies of other nodes: %w", err)
	}
	w.holders, w.replicator = s, s.Replicator()
	w.register(feature{
		Name: "copies on members", Routes: peerRoute(holder.Path, s), ReadyForJobs: s.Ready, Diagnose: s.Diagnose,
		Configure:  func(c *api.Config) { c.CheckRestored, c.RerunsOf = s.CheckRestored, s.Reruns },
		Health:     func(h *api.Health) { h.Replication = new(s.Status()) },
		Usage:      func() (disk, memory int64) { return s.DiskBytes(), 0 },
		Spare:      s.DiskBytes,
		SoleCopies: s.SoleCopies,
		Close:      s.Close,
	})
	return nil
}

// removeHeldCopies deletes what an earlier process has held for other members, because no deletion would reach that.
func (w *storageWiring) removeHeldCopies() {
	if w.deps.OpenStore != nil {
		return
	}
	if err := w.deps.FS.RemoveAll(w.dataPath(copiesDir)); err != nil {
		w.deps.Logger.Warn("cannot delete the copies of other nodes' jobs", "error", err)
	}
}

// overdue returns the function that replaces job.Job.Expired, or nil.
func (p *storageParts) overdue() func(*job.Job, time.Time) bool {
	if p.holders == nil {
		return nil
	}
	return p.holders.Overdue
}

// startReplication drops the jobs that other nodes have taken over, so that recovery does not queue them.
func (w *peerWiring) startReplication(ctx context.Context) error {
	if w.storage.replicator == nil {
		return nil
	}
	node := replication.Node{
		Take: w.takeOver, Room: w.taker.Room, Release: w.taker.Lines.Release, Left: w.taker.Lines.Left,
		Withdraw: w.withdraw, Scheduler: w.jobs.scheduler, Draining: w.draining.Load,
		Interrupted: w.telemetry.calls.Interrupted, Imported: w.jobArrived,
	}
	if w.cluster != nil {
		node.Owner, node.Peers, node.Census = w.cluster.OwnerOfJob, w.cluster, &w.census
		node.Announce, node.AnnounceKeys = w.keys.Announce, w.keys.AnnounceKeys
	}
	if w.tombstones != nil {
		node.Deleted = w.tombstones.Deleted
	}
	if h := w.storage.holders; h != nil {
		h.Connect(holder.Node{
			Cluster: w.cluster, Census: &w.census, Responds: w.keys.Responds, Draining: w.draining.Load,
			StaysLocal: w.staysLocal,
		})
		node.MayRun = h.MayRun
	} else {
		node.Restore = w.operations.Restore
	}
	return w.storage.replicator.Start(ctx, node)
}

// staysLocal is holder.Node.StaysLocal. The requests to a Unix socket are for localhost.
func (w *peerWiring) staysLocal(h store.Handed) bool {
	isLocal := func(address string) bool { return hostname.IsLoopback(job.Lane{Target: job.TargetOf(address)}.Host()) }
	switch q := &h.Job.Request; {
	case !q.ToSession() && isLocal(q.WebhookURL):
		return true
	case h.Line() == job.Deliveries:
		return false
	case q.PoolID != "":
		return slices.ContainsFunc(w.pool.registry.MemberURLs(q.PoolID), isLocal)
	default:
		return isLocal(q.URL)
	}
}
