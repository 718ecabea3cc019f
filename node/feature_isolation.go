package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addIsolation builds the guard of the routes with isolate_users. It exists without such a route too, because a reload may add one.
func (n *Node) addIsolation(p *parts) error {
	records, _ := p.local.(store.KeyValues)
	table := owners.NewTable(records)
	p.isolation = &isolation.Guard{Owners: table}
	p.register(feature{
		name: "object owners",
		run:  func(ctx context.Context) error { table.Run(ctx, n.deps.Logger); return nil },
		stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(context.Background(), usageDeadline(deadline))
			defer cancel()
			return table.Save(ctx)
		},
	})
	return nil
}

// addOwnerSharing registers the exchange of the owners of objects with the node's peers and Valkey.
func (n *Node) addOwnerSharing(p *parts) error {
	var copies owners.Copies
	if p.replicator != nil {
		copies = p.replicator
	}
	var syncer *owners.Syncer
	var routes []mux.Route
	switch {
	case p.cluster != nil:
		syncer = owners.NewSyncer(p.isolation.Owners, p.cluster, copies, n.isolatesUsers)
		routes = []mux.Route{{Pattern: "POST " + owners.PeerPath, Access: mux.Peer, Handler: syncer}}
	case copies != nil:
		syncer = owners.NewSyncer(p.isolation.Owners, nil, copies, n.isolatesUsers)
	default:
		return nil
	}
	p.isolation.Peers = syncer
	p.register(feature{
		name: "object owner sharing", run: syncer.Run, routes: routes,
		stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(context.Background(), usageDeadline(deadline))
			defer cancel()
			syncer.Flush(ctx)
			return nil
		},
	})
	return nil
}

func (n *Node) isolatesUsers() bool {
	for _, route := range n.via.Load().Routes() {
		if route.Isolates() {
			return true
		}
	}
	return false
}

func (c *Config) hasUserTokens() bool {
	return len(c.Auth.UserTokens) > 0 || c.Auth.UserTokensFile != ""
}

// warnOfSharedAccounts reports the routes on which users reach more than the operator may expect.
func (c *Config) warnOfSharedAccounts(r *settings.Report) {
	routes := c.viaRoutes()
	for _, name := range slices.Sorted(maps.Keys(routes)) {
		route, key := routes[name], "routes."+name+".isolate_users"
		undecided := route.HasKeys && route.IsolateUsers == nil
		if undecided && c.hasUserTokens() {
			r.Warnf(key, "not set, so every user token reaches the provider's whole account, including other users' files and "+
				"stored responses; set it to true, or to false to share the account")
		}
	}
}
