package node

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// newRelay returns the part that passes responses to the clients that wait for them.
func (n *Node) newRelay() *relay.Clients {
	return relay.New(relay.Config{
		MemoryBytes: n.MemoryLimit() / relayMemoryDivisor, ReadAheadBytes: n.cfg.MaxResponseBytes, Registerer: n.deps.Registry,
		Spool: relay.SpoolConfig{
			MaxBytes: n.cfg.SpoolMaxBytes, MaxResponseBytes: n.cfg.SpoolResponseMaxBytes, StoredBytes: n.cfg.ResultMaxBytes,
			TTL: time.Duration(n.cfg.SpoolTTLSeconds) * time.Second, Dir: n.tempDir(), Logger: n.deps.Logger,
			FreeBytes: func() (int64, error) { free, _, err := n.diskSpace(); return free, err },
		},
	})
}

// addRoutes registers the named routes. The feature exists even without routes, because a reload may add some and a peer may hand
// off their jobs.
func (n *Node) addRoutes(p *parts, in *intake.Intake) {
	bodies := admit.NewBodyQueue(p.gate)
	submit := func(ctx context.Context, s intake.Submission) (intake.Receipt, error) {
		defer bodies.Hold(int64(len(s.Request.Body)))()
		if !s.Request.Attached {
			return in.Submit(ctx, s)
		}
		return p.submitAttached(ctx, in, s)
	}
	service := routes.New(routes.Config{
		Routes: n.cfg.viaRoutes(), Store: p.store, Hub: p.hub, Submit: submit, Cancel: p.canceller.CancelWithReason,
		Queue: p.jobs, Clients: p.clients, Pools: p.pools, MaxSockets: n.cfg.WebSocket.MaxClientConnections,
		SocketMemory: n.routeSocketMemory(p.gate), Logger: n.deps.Logger, Registerer: n.deps.Registry,
	})
	n.via.Store(service)
	p.register(feature{
		name: "routes",
		configure: func(c *api.Config) {
			c.Clients, c.ViaRequests, c.AwaitMemory = p.clients, &n.viaRequests, bodies.Reserve
			if c.Via = service; p.cluster != nil {
				c.ViaOwner = p.viaOwner
			}
		},
		usage: func() (disk, memory int64) { return p.payloads.DiskBytes(), 0 },
		run:   func(ctx context.Context) error { service.CancelLeftovers(ctx); return nil },
		close: p.clients.Close,
		drain: func(ctx context.Context) func() {
			service.Drain()
			deadline, _ := ctx.Deadline()
			time.AfterFunc(min(seconds(n.cfg.WebSocket.DrainGraceSeconds), time.Until(deadline)/2), service.CloseSockets)
			return nil
		},
	})
}

// submitAttached submits a job without its payload, which the node holds until the job finishes.
func (p *parts) submitAttached(ctx context.Context, in *intake.Intake, s intake.Submission) (intake.Receipt, error) {
	if err := p.payloads.Hold(s.Request); err != nil {
		return intake.Receipt{}, err
	}
	stored, next := false, s.Stored
	s.Stored = func(j *job.Job) { stored = true; next(j) }
	got, err := in.Submit(ctx, s)
	if !stored {
		p.payloads.Release(s.Request)
	}
	return got, err
}

// viaOwner forwards a request to its owner, which may keep the request waiting for maxWait and then for one attempt.
func (p *parts) viaOwner(w http.ResponseWriter, r *http.Request, q *job.Request, maxWait time.Duration) int {
	timeout := p.policy.TargetTimeout(job.Lane{Target: q.Target()}.Host())
	return p.cluster.ViaOwner(w, r, q, maxWait+cmp.Or(timeout, maxTimeout))
}

// hasRoutes reports whether the node has named routes. Such a node keeps its port open while it finishes its work, because an SDK
// gives up on a closed port within two seconds, but waits for the Retry-After of a 503.
func (n *Node) hasRoutes() bool { return len(n.via.Load().Routes()) > 0 }

// closeRoutes rejects new requests to routes, and waits for those in progress, whose responses no other node can continue. It
// leaves a tenth of the time in ctx for handing off what remains.
func (n *Node) closeRoutes(ctx context.Context) {
	deadline, _ := ctx.Deadline()
	n.viaRequests.SetRestart(deadline.Add(cleanupTime))
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/10*9)
	defer cancel()
	await(ctx, async(n.viaRequests.Close))
}
