package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/fence"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/owners"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// modelParts holds what keeps the users of a model's route apart.
type modelParts struct {
	isolation   *isolation.Guard
	fence       func() *fence.Fence // returns nil if no route restricts its users
	revocations *revocation.List    // set by connect; nil without tokens
	prompts     placement.Prompts
}

// confine returns the context for a request that the node sends for a user token.
func (p *modelParts) confine(ctx context.Context) context.Context {
	return fence.NewContext(ctx, p.fence())
}

// confineSessions returns websocket.Config.SessionContext. defaultUpstream is the operator's backend, and may be empty.
func (p *modelParts) confineSessions(defaultUpstream string) func(context.Context, string) context.Context {
	return func(ctx context.Context, id string) context.Context {
		if sitesession.AddressOf(id).User == "" {
			return ctx
		}
		return fence.PublicOnly(p.confine(ctx), defaultUpstream)
	}
}

func (p *modelParts) isRevoked(j *job.Job) bool { return p.revocations.EndsJob(j) }

type modelWiring struct {
	*env
	*modelParts
	storage *storageParts
	pool    *poolParts
	reloads *reloader
	// Built later.
	jobs  *jobParts
	peers *peerParts
}

// build creates the guard of the routes that isolate users. It exists without such a route too, because a reload may add one.
func (w *modelWiring) build(context.Context) error {
	table := owners.NewTable(w.storage.pairs)
	w.isolation = &isolation.Guard{Owners: table, Scopes: func() []string { return w.currentRoutes().AccountScopes() }}
	w.register(feature{
		Name: "object owners",
		Run:  func(ctx context.Context) error { table.Run(ctx, w.deps.Logger); return nil },
		Stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(context.Background(), flushDeadline(deadline))
			defer cancel()
			return table.Save(ctx)
		},
	})
	w.addFence()
	return nil
}

// addFence keeps the requests of user tokens away from the backends of routes with users or isolate_users.
func (w *modelWiring) addFence() {
	var latest atomic.Pointer[fence.Fence] // reused, because each Fence has its own connections
	w.fence = func() *fence.Fence {
		f, backends := latest.Load(), w.currentRoutes().FencedBackends(w.pool.registry.Addresses, w.peers.addresses)
		if len(backends) == 0 {
			return nil
		}
		if !f.Has(backends) {
			f = fence.New(fence.Network{LookupIP: w.deps.LookupIP, InterfaceAddrs: net.InterfaceAddrs}, backends)
			latest.Store(f)
		}
		return f
	}
	w.register(feature{Name: "fence", Configure: func(c *api.Config) {
		c.CheckConfined = func(q *job.Request) error { return w.currentRoutes().CheckConfined(q, w.fence()) }
	}})
}

// connect shares the owners of objects and the revocations with the other nodes.
func (w *modelWiring) connect(ctx context.Context) error {
	w.addOwnerSharing(ctx)
	return w.addRevocations(ctx)
}

// addOwnerSharing registers the exchange of the owners of objects with the node's peers and Valkey.
func (w *modelWiring) addOwnerSharing(ctx context.Context) {
	var copies owners.Copies
	if w.storage.valkey != nil {
		copies = w.storage.valkey
	}
	identity, err := storeIdentity(ctx, w.storage.local)
	if err != nil { // the peers then get all records
		identity = rand.Uint64()
	}
	storeID := strconv.FormatUint(identity, 16)
	var syncer *owners.Syncer
	var routes []mux.Route
	switch {
	case w.peers.cluster != nil:
		syncer = owners.NewSyncer(w.isolation.Owners, storeID, w.peers.cluster, copies, w.isolatesUsers)
		routes = peerRoute(owners.PeerPath, syncer)
	case copies != nil:
		syncer = owners.NewSyncer(w.isolation.Owners, storeID, nil, copies, w.isolatesUsers)
	default:
		return
	}
	w.isolation.Peers = syncer
	w.register(feature{Name: "object owner sharing", Run: syncer.Run, Routes: routes, Stop: flushOnStop(syncer.Flush)})
}

func (w *modelWiring) isolatesUsers() bool {
	return w.currentRoutes().IsolatesUsers(w.cfg.hasUserTokens())
}

// addRevocations ends what a user who has lost the last token could still spend through a route. It must be added before the server
// reads the tokens.
func (w *modelWiring) addRevocations(ctx context.Context) (err error) {
	if !w.cfg.Auth.enabled() {
		return nil
	}
	if w.revocations, err = revocation.Open(ctx, w.peers.state); err != nil {
		return fmt.Errorf("read revoked users: %w", err)
	}
	w.reloads.revocations.Store(w.revocations)
	jobs := revocation.Jobs{List: w.jobs.records.List, CancelWaiting: w.jobs.canceller.CancelWaiting}
	cancelCalls := func(ctx context.Context, user string) error { return w.revocations.CancelCalls(ctx, jobs, user) }
	w.register(feature{Name: "revocations", Run: func(ctx context.Context) error {
		w.revocations.Run(ctx, cancelCalls)
		return nil
	}})
	if w.storage.valkey != nil {
		keepCopy := func(ctx context.Context) error { w.revocations.KeepCopy(ctx, w.storage.valkey); return nil }
		w.register(feature{Name: "revocation copy", Run: keepCopy})
	}
	return nil
}
