package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

type groupWiring struct {
	*env
	storage *storageParts
	jobs    *jobParts
	peers   *peerParts

	// api is the configuration to which the other features have added what they know of jobs on their way to this node.
	api *api.Config
}

// build enables groups if the store supports them.
func (w *groupWiring) build(context.Context) error {
	indexed, ok := w.storage.local.(store.Grouper)
	if !ok {
		return nil
	}
	s := groups.New(groups.Config{
		Store: indexed, Scheduler: w.jobs.scheduler, Table: w.peers.state, Cancel: w.jobs.canceller.Cancel,
		Draining: w.draining.Load, Files: w.storage.bodies, Bodies: w.storage.results, Incomplete: w.mayLackJobs,
		QueuedTTL: w.cfg.QueuedTTL(), MinRetention: min(w.cfg.CompletedTTL(), w.cfg.FailedTTL()),
		LongestLife: job.MaxDelayMS*time.Millisecond + w.cfg.QueuedTTL(), Logger: w.deps.Logger,
		StoreLimit: func() int64 { return w.storage.gate.View().DBMaxBytes },
	})
	if w.storage.replicator != nil {
		s.Copies = w.storage.replicator
	}
	w.jobs.groups, w.jobs.runner.Worker.Groups = s, s
	f := feature{Name: "groups", Run: s.Run, Configure: func(c *api.Config) {
		w.api = c
		c.Groups, c.CheckGroups = s, w.checkPeers
	}}
	if w.peers.cluster != nil || w.peers.regions != nil {
		peers := w.newPeers(s)
		s.Peers, f.Routes = peers, peerRoute(fleetjobs.GroupsPath, peers)
	}
	w.register(f)
	return nil
}

func (w *groupWiring) newPeers(local *groups.Service) *fleetjobs.GroupPeers {
	p := &fleetjobs.GroupPeers{
		Local: local, Peers: &w.peers.fanout, Regions: w.peers.regions, Judge: w.judge, Moving: w.movesJobs,
	}
	if w.peers.cluster != nil {
		p.Members = w.peers.cluster
	}
	return p
}

// mayLackJobs reports whether the node has yet to restore or to inherit jobs of a group.
func (w *groupWiring) mayLackJobs(group job.GroupHash) bool {
	return w.peers.heir.HoldsGroup(group) || (w.api.Unrestored != nil && w.api.Unrestored() != "")
}

func (w *groupWiring) movesJobs() bool {
	return (w.api.MovesJobs != nil && w.api.MovesJobs()) || (w.peers.failover != nil && w.peers.failover.Moving())
}

// refusalTimeout is how long a member's port may take to refuse a connection.
const refusalTimeout = 100 * time.Millisecond

// judge implements fleetjobs.GroupPeers.Judge.
func (w *groupWiring) judge(ctx context.Context, id string) func(tenant uint64) fleetjobs.Absence {
	e, keys := w.peers.census.Member(id), w.peers.keys
	hasStopped := sync.OnceValue(func() bool {
		ctx, cancel := context.WithTimeout(ctx, refusalTimeout)
		defer cancel()
		return keys.Gone(id) || w.peers.census.Refuses(ctx, id)
	})
	listed := slices.Contains(w.peers.otherMembers().PeerIDs(), id)
	return func(tenant uint64) fleetjobs.Absence {
		switch {
		case e.Has(census.TakenOver | census.Released):
			return fleetjobs.Replaced
		case !e.MayHold(census.Work) && !listed:
			return fleetjobs.Unlikely // it has stopped without work, and has copied its recent results first
		case keys == nil || keys.CanHold(id, tenant):
			return fleetjobs.Possible
		case hasStopped():
			return fleetjobs.Unlikely
		}
		return fleetjobs.CutOff
	}
}

// checkPeers returns a fault while a node of v0.13.0 responds. A job could be passed to it, and it would ignore the
// job's groups.
func (w *groupWiring) checkPeers() error {
	var old string
	for _, id := range w.peers.otherMembers().PeerIDs() {
		if !w.peers.memberProtocol(id).Has(protocol.Groups) && (w.peers.keys == nil || w.peers.keys.Responds(id)) {
			old = "node " + id
		}
	}
	if w.peers.regions != nil {
		for region, nodes := range w.peers.regions.Responding() {
			if len(nodes) > 0 && !w.peers.regionProtocol(region).Has(protocol.Groups) {
				old = fanout.Missing{Region: region}.String()
			}
		}
	}
	if old == "" {
		return nil
	}
	detail := "group and after are not available until all nodes are upgraded; " + old + " runs v0.13.0, or is starting"
	return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second}
}
