package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// ReplicationConfig configures the copies of jobs in Valkey.
type ReplicationConfig struct {
	Mode            string   `section:"Replication" env:"AQUIFER_REPLICATION" envDefault:"off" oneof:"off,valkey" doc:"valkey keeps a copy of each job at AQUIFER_VALKEY_URL, so that the job outlives this node's disk. See docs/operate/replication.md."`
	Keys            []string `env:"AQUIFER_REPLICATION_KEYS" unit:"secrets" secret:"true" doc:"Comma-separated random secrets of at least 32 characters. The first encrypts the copies and the WebSocket transcripts in Valkey, and any decrypts. Without a key, Valkey's users can read the API keys in jobs."`
	WaitReplicas    int      `env:"AQUIFER_REPLICATION_WAIT_REPLICAS" envDefault:"0" unit:"replicas" min:"0" max:"16" doc:"How many of Valkey's own replicas must have a job before it counts as replicated."`
	Group           string   `env:"AQUIFER_REPLICATION_GROUP" envDefault:"default" doc:"Name of the nodes that take over each other's jobs. Clusters that share a Valkey need different names. With regions, the region's name is appended."`
	TakeoverSeconds int      `env:"AQUIFER_TAKEOVER_SECONDS" envDefault:"60" unit:"s" min:"1" max:"86400" doc:"How long a node must have reached neither Valkey nor a peer before other nodes take over its jobs. A lower value resumes them sooner, but runs jobs twice after a shorter network fault."`
}

func (c ReplicationConfig) enabled() bool { return c.Mode == "valkey" }

// checkReplication names an invalid key by its position, never by its value.
func (c *Config) checkReplication(r *settings.Report) {
	for i, key := range c.Replication.Keys {
		if len(key) < replication.MinKeyLength && (c.Replication.enabled() || c.transcriptsInValkey()) {
			r.AddError("AQUIFER_REPLICATION_KEYS", fmt.Errorf("key %d must have at least %d characters, got %d", i+1, replication.MinKeyLength, len(key)))
		}
	}
	if !c.Replication.enabled() {
		return
	}
	if c.Valkey.URL == "" {
		r.Reject("AQUIFER_REPLICATION", "off"+withoutValkey, c.Replication.Mode)
	} else if !c.shares() { // checkSharedStore reports it otherwise
		r.AddError("AQUIFER_VALKEY_URL", link.Check(c.Valkey.URL))
	}
	group := c.Replication.Group
	r.Check(cluster.CheckID(group) == nil && !strings.ContainsAny(group, "{}"), "AQUIFER_REPLICATION_GROUP",
		"visible ASCII without commas, equals signs or braces", group)
}

// addReplication replaces the node's store with one that copies its jobs to Valkey. It must come before any part that writes jobs.
func (n *Node) addReplication(p *parts) (err error) {
	c := n.cfg.Replication
	if !c.enabled() {
		return nil
	}
	local, ok := p.local.(replication.Local)
	if !ok {
		return errors.New("AQUIFER_REPLICATION needs a store with the methods InsertDelayed, Finished and Import")
	}
	var region string
	if n.cfg.Regions.enabled() {
		region = n.cfg.Regions.Self
		c.Group += "/" + region
	}
	p.replicator, err = replication.New(replication.Config{
		Local: local, Target: n.cfg.Valkey.target(n.cfg.Valkey.URL), Group: c.Group, NodeID: n.cfg.memberID(), Keys: c.Keys,
		Cluster: n.cfg.Cluster.describe(), Address: n.cfg.Cluster.self().Address, Region: region,
		WaitReplicas: c.WaitReplicas, Takeover: seconds(c.TakeoverSeconds), FailedTTL: n.cfg.FailedTTL(),
		Backlog: p.backlog, Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	if err != nil {
		return fmt.Errorf("AQUIFER_VALKEY_URL: %w", err)
	}
	r := p.replicator
	p.store, p.superseded = r.Store(), r.Superseded()
	var routes []mux.Route
	if n.cfg.Cluster.Enabled {
		routes = []mux.Route{{Pattern: "POST " + replication.Path, Access: mux.Peer, Handler: r}}
	}
	p.register(feature{
		name:   "replication",
		routes: routes,
		ready:  r.Ready,
		configure: func(c *api.Config) {
			c.Orphan, c.TakeOver = r.Orphan, r.TakeOver
			c.CheckAbsent, c.Unrestored, c.ConfirmCancelled = r.CheckAbsent, r.Unrestored, r.ConfirmCancelled
		},
		health: func(h *api.Health) { h.Replication = new(r.Status()) },
		run:    r.Run,
		stop:   func(deadline time.Time) error { r.Flush(deadline); return nil },
		close:  r.Close,
	})
	return nil
}

// addTaker builds the part that stores and queues the jobs of other nodes.
func (n *Node) addTaker(p *parts) (err error) {
	if p.handoff != nil {
		p.taker = p.handoff.Taker()
		return nil
	}
	importer, _ := p.store.(handoff.Importer)
	p.taker, err = handoff.NewTaker(handoff.TakerConfig{
		Store: p.store, Copies: importer, Lines: n.lines(p), FromPeer: membership.FromPeer, MaxBytes: n.cfg.peerBodyBytes(), Logger: n.deps.Logger,
		Room: func(bytes int64) error { return cmp.Or(n.checkDraining(), p.gate.Admit(bytes)) },
	})
	return err
}

// startReplication drops the jobs that other nodes have taken over, so that recovery does not queue them.
func (n *Node) startReplication(ctx context.Context, p *parts) error {
	if p.replicator == nil {
		return nil
	}
	node := replication.Node{Taker: p.taker, Withdraw: p.withdraw, Scheduler: p.scheduler, Draining: n.draining.Load}
	if p.cluster != nil {
		node.Owner, node.Peers, node.Announce = p.cluster.OwnerOfJob, p.cluster, p.keys.Announce
	}
	if p.revocations != nil {
		keepCopy := func(ctx context.Context) error { p.revocations.KeepCopy(ctx, p.replicator); return nil }
		p.register(feature{name: "revocation copy", run: keepCopy})
	}
	return p.replicator.Start(ctx, node)
}

// describe returns a description that two processes of one member have in common, and that differs between most clusters.
func (c ClusterConfig) describe() string {
	switch {
	case !c.Enabled:
		return "a node without a cluster"
	case c.Provider == providerGossip:
		return "a member that joins " + strings.Join(slices.Sorted(slices.Values(c.Join)), ",")
	case c.Provider == providerValkey:
		server, _ := url.Parse(c.ValkeyURL) // Validate rejects an invalid URL
		return fmt.Sprintf("a member under the prefix %s at %s%s", c.ValkeyPrefix, server.Host, server.Path)
	default:
		return "a static member at " + c.self().Address
	}
}

// withdraw keeps a waiting job or webhook delivery from starting. It returns false if it is too late.
func (p *parts) withdraw(h store.Handed) bool {
	q := p.jobs
	if h.Line() == job.Deliveries {
		q = p.webhooks
	}
	return h.DueAt() != 0 || q.Withdraw(h.Place())
}
