package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/registry"
)

// Run opens the ports and the store, recovers the work that the previous process left, and serves until ctx ends or the store
// fails. It then shuts the node down. Reaching the shutdown timeout is not an error: unfinished work stays on disk for the
// next start. A node runs only once, and a second call returns ErrStarted.
func (n *Node) Run(ctx context.Context) error {
	if !n.started.CompareAndSwap(false, true) {
		return ErrStarted
	}
	defer n.embedded.close()
	l, err := n.listen(ctx)
	if err != nil {
		return err
	}
	defer n.ports.Close()
	if err := n.ports.Update(n.cfg.viaRoutes()); err != nil {
		return errors.Join(err, l.close())
	}
	p, err := n.prepare(ctx, l.port)
	if err != nil {
		return errors.Join(err, l.close())
	}
	address := "in process"
	if l.api != nil {
		n.addr = l.api.Addr()
		address = n.addr.String()
	}
	n.warnIfExposed()
	limits := p.gate.View()
	n.deps.Logger.Info("resource limits", "memory_limit_mb", limits.MemoryLimitMB, "db_max_bytes", limits.DBMaxBytes, "max_body_bytes", limits.MaxBodyBytes)
	n.cfg.file().LogRoutes(n.deps.Logger)
	n.deps.Logger.Info("serving", slices.Concat([]any{"address", address, "node_id", n.cfg.NodeID}, n.cfg.Cluster.logAttrs(), n.urlAttrs())...)

	inProcess := p.server.Handler // its requests have no connection, even if their context is that of a client
	n.conns.Watch(p.server)
	t := start(p, l)
	n.ports.Serve(p.server)
	n.embedded.set(inProcess)
	close(n.ready)
	for _, f := range p.features {
		if f.serving != nil {
			f.serving()
		}
	}
	select {
	case <-ctx.Done():
	case <-t.failed:
	case <-p.adapterEnded:
	case <-p.superseded.Done():
		n.retire(ctx, p, t)
		return n.shutdown(p, t, 0)
	case <-storeFailed(p.local):
		// No result can be recorded, so there is no point in waiting for work. The supervisor restarts the process, and the
		// store then reopens with everything that was acknowledged.
		return n.shutdown(p, t, 0)
	}
	return n.shutdown(p, t, n.cfg.ShutdownTimeout())
}

// prepare assembles the parts and recovers the stored work.
func (n *Node) prepare(ctx context.Context, port string) (*parts, error) {
	restarts := n.newDowntime()
	p, err := n.assemble(ctx, port)
	if err != nil {
		return nil, err
	}
	p.register(restarts)
	found, err := recovery.Run(ctx, recovery.Config{
		Store: p.store, Jobs: p.jobs, Webhooks: p.webhooks, FailedTTL: n.cfg.FailedTTL(), Tracer: p.completion.Tracer,
		Finished: p.completion.Finished,
	})
	if err == nil {
		err = p.recoverOrderKeys(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, n.close(p))
	}
	if found.Delayed > 0 {
		p.delayed.Add(int64(found.Delayed))
	}
	n.deps.Logger.Info("recovered jobs", "interrupted", found.Interrupted, "queued", found.Jobs,
		"deliveries", found.Webhooks, "retries", found.Retries, "delayed", found.Delayed)
	return p, nil
}

// listeners holds the node's open ports.
type listeners struct {
	api   net.Listener // nil with Deps.NoListener
	debug net.Listener // nil without AQUIFER_DEBUG_ADDR
	port  string       // the API port to advertise; empty without a registry
}

// listen opens the ports. It runs first because opening the store modifies it, and a node that cannot serve must leave the
// store untouched. A client that connects early waits until the node serves.
func (n *Node) listen(ctx context.Context) (l listeners, err error) {
	if !n.deps.NoListener {
		if err := n.loadCertificate(); err != nil {
			return l, err
		}
		if l.api, err = n.deps.Listen(ctx, "tcp", n.cfg.Listen); err != nil {
			return l, fmt.Errorf("AQUIFER_LISTEN or PORT is %s: %w", n.cfg.Listen, err)
		}
		l.api = n.secure(n.conns.APIListener(l.api))
	}
	if err := n.checkGossipPort(); err != nil {
		return l, errors.Join(err, l.close())
	}
	if n.cfg.Registry.URL != "" {
		if l.port, err = registry.AdvertisedPort(l.api.Addr()); err != nil {
			return l, errors.Join(err, l.close())
		}
	}
	if n.cfg.DebugAddr == "" {
		return l, nil
	}
	debug, err := n.deps.Listen(ctx, "tcp", n.cfg.DebugAddr)
	if err != nil {
		return l, errors.Join(fmt.Errorf("AQUIFER_DEBUG_ADDR is %s: %w", n.cfg.DebugAddr, err), l.close())
	}
	l.debug = debug
	return l, nil
}

// checkGossipPort fails early if the gossip port is unavailable. The provider opens that port only after the store is open.
func (n *Node) checkGossipPort() error {
	c := n.cfg.Cluster
	if !c.Enabled || c.Provider != providerGossip {
		return nil
	}
	if err := gossip.Try(n.deps.Gossip, c.GossipBind); err != nil {
		return fmt.Errorf("AQUIFER_CLUSTER_GOSSIP_BIND is %s: %w", c.GossipBind, err)
	}
	return nil
}

// close closes the listeners after a failed start. Otherwise the servers close them.
func (l listeners) close() (err error) {
	for _, listener := range []net.Listener{l.api, l.debug} {
		if listener != nil {
			err = errors.Join(err, listener.Close())
		}
	}
	return err
}

// tasks holds the goroutines of a running node.
type tasks struct {
	// queues runs the two queues. After stopQueues they start no more attempts, and return when those in flight have ended.
	queues     *errgroup.Group
	stopQueues context.CancelFunc
	// webhooksStopped is set when the webhook queue has returned.
	webhooksStopped atomic.Bool
	// background runs the servers and everything else. stopBackground stops all of that but the servers.
	background     *errgroup.Group
	stopBackground context.CancelFunc
	// failed is closed when a background task returns an error.
	failed <-chan struct{}
	debug  *http.Server // nil without a debug port
}

// start starts all goroutines. They do not use the context of Run, because the shutdown stops them in a fixed order.
func start(p *parts, l listeners) *tasks {
	for _, f := range p.features {
		if f.start != nil {
			f.start()
		}
	}
	group, failed := errgroup.WithContext(context.Background())
	t := &tasks{background: group, failed: failed.Done(), queues: new(errgroup.Group)}
	var queueCtx, ctx context.Context
	queueCtx, t.stopQueues = context.WithCancel(context.Background())
	ctx, t.stopBackground = context.WithCancel(context.Background())

	t.queues.Go(func() error { return p.jobs.Run(queueCtx) })
	t.queues.Go(func() error {
		defer t.webhooksStopped.Store(true)
		return p.webhooks.Run(queueCtx)
	})
	group.Go(func() error { return p.scheduler.Run(ctx) })
	group.Go(func() error { return p.gate.Run(ctx) })
	group.Go(func() error { return p.targets.Run(ctx) })
	for _, f := range p.features {
		if f.run != nil {
			group.Go(func() error { return f.run(ctx) })
		}
	}
	<-p.jobs.Started() // otherwise /ready could return 200 while /proxy still falls back to the queue
	if l.api != nil {
		group.Go(func() error { return serve(p.server, l.api) })
	}
	if l.debug != nil {
		t.debug = newDebugServer()
		group.Go(func() error { return serve(t.debug, l.debug) })
	}
	return t
}

// serve runs a server. It returns nil once the server has been shut down.
func serve(server *http.Server, l net.Listener) error {
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

func (t *tasks) closeDebug() error {
	if t.debug == nil {
		return nil
	}
	return t.debug.Close()
}
