// Package lifecycle starts the goroutines of an assembled node, and stops them in an order that loses no work.
//
// With the default timeout of 30 s, work ends after 25 s, and the rest is for the cleanup. A node that hands off its work cuts the
// attempts of jobs after half of that time, so that it can hand those jobs off too. If a peer serves the routes and no timeout is
// set, calls get five minutes, which makes 315 s with the last handoff and the cleanup. With a timeout, they get nine tenths of the
// time for work.
//
// A node without a peer begins no job or webhook that would probably be cut, judging by the target's latest attempts. It does not
// wait for retries, delayed jobs, batches or paused targets. A stopping member cannot forward an upload above 32 MB, which gets 503
// unless the member had already begun to send it to the backend.
package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// Node holds the parts of a node that must start and stop in order. One goroutine calls its methods.
type Node struct {
	Features Features
	Draining *atomic.Bool
	Logger   *slog.Logger
	// Timeout is the length of a shutdown. The calls of routes may exceed it unless TimeoutSet is true.
	Timeout    time.Duration
	TimeoutSet bool
	// Quiesce is the time for load balancers to notice a shutdown, and SocketGrace the time for WebSockets to end.
	Quiesce, SocketGrace time.Duration

	Jobs, Webhooks *queue.Queue
	Worker         *worker.Worker
	Completion     *worker.Ending
	Canceller      *cancellation.Canceller
	Hub            *events.Hub
	// AbortAttempts cuts all requests to targets and receivers, and AbortDeliveries only the latter.
	AbortAttempts, AbortDeliveries context.CancelFunc
	// Unfinished counts the jobs and webhooks on the disk. Close closes the store and all else that is open.
	Unfinished func() int
	Close      func() error

	Server      *http.Server
	DebugRoutes []mux.Route // of the debug port, with their access check
	Embedded    *Handler
	Ports       *ports.Set
	Routes      *routes.Service
	Calls       *Calls

	Cluster        *membership.Cluster     // nil without a cluster
	Membership     *sync.WaitGroup         // done once the node has left its cluster
	Handoff        *membership.Handoff     // nil without handoff
	Holds          *handoff.Holds          // nil unless jobs move to other nodes
	Replicator     *replication.Replicator // nil without replication
	Superseded     context.Context         // ends when another process has started with this node's ID
	ShareUserLoads func(deadline time.Time)

	tasks
	drained bool // the features' Drain hooks have been called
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
	debug          *http.Server // nil without a debug port
	requests       atomic.Int64 // the handlers of Server that are running
}

// Start starts all goroutines. They take no context, because the shutdown stops them in a fixed order. Either listener may be nil.
// The returned channel is closed when a background task fails.
func (n *Node) Start(api, debug net.Listener) <-chan struct{} {
	for _, f := range n.Features {
		if f.Start != nil {
			f.Start()
		}
	}
	group, failed := errgroup.WithContext(context.Background())
	n.background, n.queues = group, new(errgroup.Group)
	var queueCtx, ctx context.Context
	queueCtx, n.stopQueues = context.WithCancel(context.Background())
	ctx, n.stopBackground = context.WithCancel(context.Background())

	n.queues.Go(func() error { return n.Jobs.Run(queueCtx) })
	n.queues.Go(func() error {
		defer n.webhooksStopped.Store(true)
		return n.Webhooks.Run(queueCtx)
	})
	for _, f := range n.Features {
		if f.Run != nil {
			group.Go(func() error { return f.Run(ctx) })
		}
	}
	<-n.Jobs.Started() // otherwise /ready could return 200 while /proxy still falls back to the queue
	n.Server.Handler = n.countRequests(n.Server.Handler)
	if api != nil {
		group.Go(func() error { return serve(n.Server, api) })
	}
	if debug != nil {
		n.debug = &http.Server{Handler: mux.New(n.DebugRoutes), ReadHeaderTimeout: 10 * time.Second}
		group.Go(func() error { return serve(n.debug, debug) })
	}
	return failed.Done()
}

func (t *tasks) countRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.requests.Add(1)
		defer t.requests.Add(-1)
		next.ServeHTTP(w, r)
	})
}

// awaitRequests waits until the handlers have returned, or until deadline. http.Server.Close only closes their
// connections, and a handler may still use the store and temporary files.
func (t *tasks) awaitRequests(deadline time.Time) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for t.requests.Load() > 0 {
		if !ctxtime.Sleep(ctx, time.Millisecond) {
			return
		}
	}
}

// serve runs a server. It returns nil once the server has been shut down.
func serve(server *http.Server, l net.Listener) error {
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// DebugRoutes returns the routes of pprof. They have a separate port, so that they are never exposed by accident.
func DebugRoutes() []mux.Route {
	return []mux.Route{
		{Pattern: "/debug/pprof/", Handler: http.HandlerFunc(pprof.Index)},
		{Pattern: "/debug/pprof/cmdline", Handler: http.HandlerFunc(pprof.Cmdline)},
		{Pattern: "/debug/pprof/profile", Handler: http.HandlerFunc(pprof.Profile)},
		{Pattern: "/debug/pprof/symbol", Handler: http.HandlerFunc(pprof.Symbol)},
		{Pattern: "/debug/pprof/trace", Handler: http.HandlerFunc(pprof.Trace)},
	}
}

func (t *tasks) closeDebug() error {
	if t.debug == nil {
		return nil
	}
	return t.debug.Close()
}
