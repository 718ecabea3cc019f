package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/erasure"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/inheritance"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keyorder"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/rebalance"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// peerParts holds what works with other nodes.
type peerParts struct {
	census census.Table
	fanout fanout.Peers
	state  *fleetstate.Table
	// operations are the stored cancellations and deletions.
	operations *operations.Service
	taker      *handoff.Taker
	// finished tracks the copies that a stop gives to other members.
	finished membership.FinishedJobs
	heir     *inheritance.Heir // nil if the store cannot hold jobs
	// tombstones is nil if the node moves no jobs, or its store cannot delete any.
	tombstones *rebalance.Tombstones
	// erasure is filled by userWiring.
	erasure erasure.Local
	clusterParts
	regionParts
}

func (p *peerParts) heldJobs() int {
	if p.heir == nil {
		return 0
	}
	return p.heir.Held()
}

type peerWiring struct {
	*env
	*peerParts
	storage   *storageParts
	transport *transportParts
	telemetry *telemetryParts
	limits    *limitParts
	pool      *poolParts
	jobs      *jobParts
	reloads   *reloader
	// Built later.
	sockets *socketParts
	batches *batchParts
}

func (w *peerWiring) build(ctx context.Context) error {
	w.finished.Store = w.storage.local
	w.jobs.runner.Worker.Mover, w.jobs.hookRunner.Deliverer.Mover = w, w
	w.jobs.hookRunner.Suspends = func(e job.Entry) bool {
		return w.mayBeElsewhere(w.transport.deliveries, w.jobs.webhooks, e.Lane, e.ID)
	}
	steps := []func(context.Context) error{
		w.addRegions, w.addTombstones, w.addCluster, w.addTaker, w.addOperations, w.loadCensus, w.addInheritance,
	}
	for _, add := range steps {
		if err := add(ctx); err != nil {
			return err
		}
	}
	w.addOrderPeers()
	return w.addFailover(ctx)
}

// Spares reports whether work gets another attempt, because it will move to a member or a region that can connect.
func (w *peerWiring) Spares(ctx context.Context, line job.Line, e job.Entry, class job.ErrorClass) bool {
	return w.mover != nil && w.mover.Spares(ctx, line, e, class) || w.failover != nil && w.failover.Spares(ctx, line, e, class)
}

// addTaker builds the part that stores and queues the jobs of other nodes.
func (w *peerWiring) addTaker(context.Context) (err error) {
	if w.handoff != nil {
		w.taker = w.handoff.Taker()
		return nil
	}
	importer, _ := w.storage.store.(handoff.Importer)
	if importer != nil && w.tombstones != nil {
		importer = w.tombstones.Guard(importer)
	}
	w.taker, err = handoff.NewTaker(handoff.TakerConfig{
		Store: w.storage.store, Copies: importer, Lines: w.lines(), FromPeer: membership.FromPeer, MaxBytes: w.cfg.peerBodyBytes(), Logger: w.deps.Logger,
		Room: func(bytes int64) error { return cmp.Or(w.checkDraining(), w.storage.gate.Admit(bytes)) },
	})
	return err
}

// lines returns the queues that jobs from other nodes join.
func (w *peerWiring) lines() handoff.Lines {
	return handoff.Lines{
		Calls: w.jobs.queue, Deliveries: w.jobs.webhooks, Delayed: w.jobs.delayed, Wake: w.jobs.scheduler.Wake, Joined: w.jobJoined,
		Prepare: func(j *job.Job) { w.via.Load().Adopt(j) },
		Left:    w.jobsLeft,
	}
}

func (w *peerWiring) jobJoined(j *job.Job) {
	if w.cluster != nil {
		w.cluster.ClaimRoute(j.Request.Route)
	}
	w.batches.service.Joined(j)
	w.jobArrived(j)
	w.jobs.live.Add(j)
	if w.jobs.order.Covers(j) {
		w.jobs.order.Changed(j)
	}
}

// jobsLeft is called for jobs that have gone to another node.
func (w *peerWiring) jobsLeft(work []store.Handed) {
	for _, h := range work {
		w.jobs.watch.Changed(h.Job.ID)
		w.jobs.groups.Left(h.Job)
		if w.jobs.order.Covers(h.Job) {
			w.jobs.order.Changed(h.Job)
		}
	}
	if w.draining.Load() {
		return
	}
	for _, h := range work { // their event streams follow them
		w.jobs.hub.Publish(h.Job.ID, events.Event{Name: events.NameClosing, Seq: math.MaxInt})
	}
}

// addInheritance holds the store's jobs if they belong to a node with another ID.
func (w *peerWiring) addInheritance(ctx context.Context) error {
	local, ok := w.storage.local.(inheritance.Store)
	if !ok {
		return nil
	}
	// The copy shares the semaphore of the original. Held jobs count toward the disk limit already, so that must not reject them.
	taker := *w.taker
	taker.Room = func(int64) error { return w.checkDraining() }
	c := inheritance.Config{
		Self: inheritance.Node{ID: w.cfg.memberID()}, Store: local, Cluster: w.cluster, Duplicates: w.duplicates, Copies: w.storage.replicator,
		InValkey: w.storage.valkey != nil, Census: &w.census, Taker: &taker, Recovery: w.storage.recovery, Logger: w.deps.Logger,
		Interrupted: w.telemetry.calls.Interrupted,
	}
	if w.cluster != nil {
		c.Self.Address, c.Announce = w.cfg.Cluster.self().Address, w.keys.Announce
		c.NeedsPeer = w.cfg.Cluster.Provider != providerValkey && w.census.ExpectsPeers()
	}
	heir, err := inheritance.Open(ctx, c)
	if err != nil {
		return fmt.Errorf("DB_PATH is %s: %w", w.cfg.DBPath, err)
	}
	if w.heir = heir; w.keys != nil {
		w.keys.Held = heir
	}
	w.gauge("aquifer_held_jobs", "Jobs and webhooks from a store of another node ID, which wait until you adopt or drop them.",
		func() float64 { return float64(heir.Held()) })
	w.register(feature{
		Name: "inheritance", Run: heir.Run, Routes: heir.Routes(), Configure: beforeNotFound(heir.CheckAbsent),
		Diagnose: func(f *fleetwire.Findings) {
			if held := heir.Held(); held > 0 {
				f.Faultf("%s holds back the jobs of its store's former node (%d). Send it POST /cluster/held/adopt if that node is gone, "+
					"or POST /cluster/held/drop if the store is a copy.", c.Self.ID, held)
			}
		},
	})
	return nil
}

// beforeNotFound adds a check that must pass before the API responds that a job does not exist.
func beforeNotFound(check func(context.Context, job.ID) error) func(*api.Config) {
	return func(c *api.Config) {
		next := c.CheckAbsent
		c.CheckAbsent = func(ctx context.Context, id job.ID) error {
			if err := check(ctx, id); err != nil || next == nil {
				return err
			}
			return next(ctx, id)
		}
	}
}

// addOrderPeers extends order keys to the node's cluster and its copies in Valkey.
func (w *peerWiring) addOrderPeers() {
	alone := w.keys == nil && w.storage.replicator == nil
	if w.jobs.order == nil || alone {
		return
	}
	w.jobs.order.Peers = keyorder.Gate{
		Members: w.keys, Ready: w.cluster.Settled, Order: w.jobs.order, Copies: w.storage.replicator, Valkey: w.storage.valkey,
	}
	if w.keys == nil {
		return
	}
	w.keys.Ordered, w.keys.Changes = w.jobs.order.Part, w.jobs.order.Changes
	w.register(feature{Name: "order key lookup", Stop: w.retireOrderKeys})
}

// retireOrderKeys lets the peers go on without this node, unless it keeps an ordered job or cannot read its store.
func (w *peerWiring) retireOrderKeys(deadline time.Time) error {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for range w.jobs.order.Store.AllOrdered(ctx) { //nolint:errcheck // an error counts like a job
		return nil
	}
	w.keys.Retire(ctx)
	return nil
}

// takeOver stores and queues the jobs of a dead node.
func (w *peerWiring) takeOver(ctx context.Context, work []store.Handed, bytes int64) ([]handoff.Verdict, error) {
	w.jobs.absences.TookOver(seconds(w.cfg.Replication.TakeoverSeconds), time.Now())
	return w.taker.Take(ctx, work, bytes)
}

// withdraw keeps a waiting job or webhook delivery from starting. It returns false if it is too late.
func (w *peerWiring) withdraw(h store.Handed) bool {
	q := w.jobs.queue
	if h.Line() == job.Deliveries {
		q = w.jobs.webhooks
	}
	return h.DueAt() != 0 || q.Withdraw(h.Place())
}
