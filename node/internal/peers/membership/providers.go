package membership

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// gossipPropagation is a generous bound on the time that gossip takes to reach all members.
const gossipPropagation = 5 * time.Second

// Provider builds the source of the member list. New calls it once.
type Provider func(ask askFunc) (source, error)

// askFunc is the type of Cluster.askAssent.
type askFunc = func(ctx context.Context, peer cluster.Member) (cluster.Assent, error)

// source is what a Provider supplies.
type source struct {
	view cluster.View
	// run keeps the view current until its context ends.
	run func(context.Context) error
	// propagation is how long the other members may take to notice this node.
	propagation time.Duration
	// ping reports whether a member responds to gossip. It is nil for the other providers.
	ping func(id string) bool

	// Only the Valkey provider sets the fields below.
	assignments *valkey.View          // stored tenant assignments, which take precedence over the hash ranking
	failures    func() int64          // counts failed Valkey commands
	assent      func() cluster.Assent // the response to a peer that cannot reach Valkey
}

// Static returns the provider for a fixed member list.
func Static(self cluster.Member, members []cluster.Member, logger *slog.Logger) Provider {
	return func(askFunc) (source, error) {
		if !slices.ContainsFunc(members, func(m cluster.Member) bool { return m.ID != self.ID }) {
			logger.Warn("AQUIFER_CLUSTER_MEMBERS names no other node: this node forms a cluster by itself")
		}
		view, err := cluster.NewStatic(self, members)
		return source{view: view, run: func(context.Context) error { return nil }}, err
	}
}

// Gossip returns the provider that discovers members by gossip.
func Gossip(c gossip.Config, deps gossip.Deps) Provider {
	return func(askFunc) (source, error) {
		view, err := gossip.New(c, deps)
		if err != nil {
			return source{}, err
		}
		return source{view: view, run: view.Run, propagation: gossipPropagation, ping: view.RespondsToPing}, nil
	}
}

// Valkey returns the provider that keeps members and tenant assignments in Valkey. The provider sets c.Link and c.Ask.
func Valkey(c valkey.Config, connection link.Config) Provider {
	return func(ask askFunc) (source, error) {
		conn, err := link.New(connection)
		if err != nil {
			return source{}, err
		}
		c.Link, c.Ask = conn, ask
		view, err := valkey.New(c)
		if err != nil {
			conn.Close()
			return source{}, err
		}
		run := func(ctx context.Context) error {
			defer conn.Close()
			return view.Run(ctx)
		}
		return source{
			view: view, run: run, assignments: view, failures: view.Failures, assent: view.Assent,
			propagation: 2 * c.Heartbeat, // allows for one lost heartbeat
		}, nil
	}
}
