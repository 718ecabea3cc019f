package node

import (
	"context"
	"errors"
	"net"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/internal/lifecycle"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// instance implements Node. It holds what exists before Run.
type instance struct {
	*env
	reloads     *reloader
	embedded    *lifecycle.Handler
	ports       ports.Set
	addr        net.Addr    // of the API port; set before the node is ready
	routes      []mux.Route // every route of the API port; likewise
	debugRoutes []mux.Route // every route of the debug port, with its access check; likewise
}

func newInstance(e *env) *instance {
	n := &instance{env: e, embedded: lifecycle.NewHandler()}
	n.reloads = newReloader(e, &n.ports)
	n.ports.Listen, n.ports.Logger = n.listenForRoute, e.deps.Logger
	return n
}

func (n *instance) routeAddr(route string) net.Addr { return n.ports.Addr(route) }

func (n *instance) reload() error {
	_, _, err := n.reloads.reload(reloadOptions{keepChecking: true})
	if differing, _ := n.reloads.compareMembers(context.Background()); len(differing) > 0 {
		n.deps.Logger.Warn("the configuration differs from that of other members", "members", differing)
	}
	return err
}

// run implements Node.Run. It calls ready once the node serves requests.
func (n *instance) run(ctx context.Context, ready func(net.Addr)) error {
	defer n.embedded.Close()
	n.reloads.loadFirstAuthorities()
	l, err := n.listen(ctx)
	if err != nil {
		return err
	}
	defer n.ports.Close()
	if err := n.ports.Update(n.cfg.viaRoutes()); err != nil {
		return errors.Join(err, l.close())
	}
	p, err := n.assemble(ctx, l.port)
	if err != nil {
		return errors.Join(err, l.close())
	}
	n.routes = p.api.routes
	n.debugRoutes = p.api.debugRoutes
	address := "in process"
	if l.api != nil {
		n.addr = l.api.Addr()
		address = n.addr.String()
	}
	limits := p.storage.gate.View()
	n.deps.Logger.Info("resource limits", "memory_limit_mb", limits.MemoryLimitMB, "db_max_bytes", limits.DBMaxBytes, "max_body_bytes", limits.MaxBodyBytes)
	n.cfg.file().LogRoutes(n.deps.Logger)
	n.deps.Logger.Info("serving", slices.Concat([]any{"address", address, "node_id", n.cfg.NodeID}, n.cfg.Cluster.logAttrs(), n.urlAttrs())...)

	inProcess := p.api.server.Handler // its requests have no connection, even if their context is that of a client
	n.conns.Watch(p.api.server)
	life := n.lifecycleOf(p)
	failed := life.Start(l.api, l.debug)
	n.ports.Serve(p.api.server)
	n.embedded.Set(inProcess)
	ready(n.addr)
	for _, f := range n.features {
		if f.Serving != nil {
			f.Serving()
		}
	}
	select {
	case <-ctx.Done():
	case <-failed:
	case <-p.api.adapterEnded:
	case <-p.storage.superseded.Done():
		life.Retire(ctx)
		return life.Shutdown(0)
	case <-storeFailed(p.storage.local):
		// No result can be recorded, so there is no point in waiting for work. The supervisor restarts the process, and the
		// store then reopens with everything that was acknowledged.
		return life.Shutdown(0)
	}
	return life.Shutdown(n.cfg.ShutdownTimeout())
}

func (n *instance) lifecycleOf(p *parts) *lifecycle.Node {
	return &lifecycle.Node{
		Features: n.features, Draining: &n.draining, Logger: n.deps.Logger,
		Timeout: n.cfg.ShutdownTimeout(), TimeoutSet: n.cfg.hasShutdownTimeout(),
		Quiesce: n.cfg.ShutdownQuiesce(), SocketGrace: seconds(n.cfg.WebSocket.DrainGraceSeconds),

		Jobs: p.jobs.queue, Webhooks: p.jobs.webhooks, Worker: p.jobs.runner.Worker, Completion: p.jobs.completion, Canceller: p.jobs.canceller,
		Hub: p.jobs.hub, AbortAttempts: p.transport.abortAttempts, AbortDeliveries: p.transport.abortDeliveries,
		Unfinished: func() int { return p.jobs.backlog() + p.peers.heldJobs() },
		Close:      func() error { return n.close(p) },

		Server: p.api.server, DebugRoutes: n.debugRoutes, Embedded: n.embedded, Ports: &n.ports, Routes: n.via.Load(), Calls: &p.calls,

		Cluster: p.peers.cluster, Membership: &p.peers.membership, Handoff: p.peers.handoff, Holds: p.jobs.holds,
		Replicator: p.storage.replicator, Superseded: p.storage.superseded, ShareUserLoads: p.limits.shareUserLoads,
	}
}
