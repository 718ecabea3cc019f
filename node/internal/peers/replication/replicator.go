package replication

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/recovery"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// startWait is how long Start waits for Valkey to compare the store's jobs with their copies.
const startWait = 10 * time.Second

// tokenLength is the length of a process's token, which each copy carries. It has 60 random bits.
const tokenLength = 12

// Local is a store that can be replicated. Both built-in stores implement it.
type Local interface {
	store.Store
	store.Delayer
	handoff.Importer
	Finished(ctx context.Context) iter.Seq2[store.Handed, error]
}

// Config configures a Replicator.
type Config struct {
	Local  Local
	NodeID string
	// Keys encrypt the copies. The first one encrypts, and all decrypt.
	Keys []string
	// Takeover is how long a lease must have lapsed before its node's jobs are taken over.
	Takeover time.Duration
	// Recovery decides what becomes of a job whose attempt was interrupted.
	Recovery recovery.Policy
	// Backlog returns the number of unfinished jobs and pending webhooks.
	Backlog    func() int
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Node holds the parts of the node that are built on top of the replicated store.
type Node struct {
	// Take and Room belong to the handoff's Taker, so that a takeover and a handoff cannot add a job at the same time.
	Take func(ctx context.Context, work []store.Handed, bytes int64) ([]handoff.Verdict, error)
	Room func(bytes int64) error
	// Release and Left are those of handoff.Lines.
	Release func(h store.Handed)
	Left    func(work []store.Handed)
	// Withdraw keeps a waiting job from starting, and returns false if it is too late.
	Withdraw func(h store.Handed) bool
	// Scheduler is locked for a job while the job is dropped.
	Scheduler interface {
		TryLock(id job.ID) bool
		Unlock(id job.ID)
	}
	// Owner returns the ID of the member that owns a job's tenant, other than those in skip. It is nil without a cluster.
	Owner    func(ctx context.Context, j *job.Job, skip []string) (string, error)
	Draining func() bool
	// Peers and Census are nil without a cluster.
	Peers  Peers
	Census Census
	// Announce is called with adopted jobs before they are stored. It is nil without a cluster.
	Announce func(ctx context.Context, jobs []store.Handed)
	// AnnounceKeys is Announce for kept keys.
	AnnounceKeys func(ctx context.Context, keys []store.KeptKey)
	// Interrupted gets the adopted jobs whose attempt was in flight.
	Interrupted recovery.Reporter
	// Restore is called at the start and before each adoption, which fails with it. It may be nil.
	Restore func(ctx context.Context) error
	// Imported is called for each finished job that was stored from its copy. It may be nil.
	Imported func(*job.Job)
	// MayRun reports whether a stored job is known not to have been taken over. It is nil with Valkey.
	MayRun func(ctx context.Context, id job.ID) bool
	// Deleted reports whether a client has deleted a job while another node held its copy. It may be nil.
	Deleted func(id job.ID) bool
}

// Replicator keeps the copies of one node's jobs, and takes over the jobs of other nodes. It is safe for concurrent use.
type Replicator struct {
	cfg    Config
	node   Node
	place  Place
	group  Group
	shared sharedPlace // place, or nil if that is a holder
	codec  codec
	token  string // identifies this process

	lease       lease
	inserter    inserter
	updater     updater
	resync      resync
	checkpoints checkpoints
	refusals    refusals
	// unreadable maps a node's ID to the number of unreadable copies in its inbox.
	unreadable          sync.Map
	adopted             atomic.Int64
	dropped             atomic.Int64
	failureLog, fullLog ratelog.Limiter

	superseded     context.Context
	markSuperseded context.CancelFunc
	flush          sync.Once
	stop           context.CancelFunc
	running        sync.WaitGroup
}

// New returns a Replicator that has not contacted its place yet.
func New(c Config, p Place, g Group) (*Replicator, error) {
	r := &Replicator{cfg: c, place: p, group: g, token: rand.Text()[:tokenLength], stop: func() {}}
	r.shared, _ = p.(sharedPlace)
	r.lease.sem, r.lease.hurry, r.resync.wake = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	r.superseded, r.markSuperseded = context.WithCancel(context.Background())
	r.inserter.init()
	r.updater.init()
	r.lease.view.Store(new(leaseView))
	var err error
	r.codec, err = newCodec(c.Keys)
	r.codec.history = r.shared == nil
	return r, err
}

// Start takes the lease, starts copying, and drops the jobs that other nodes have taken over. Call it before the node recovers its
// queues. If Valkey is unavailable, the node starts anyway, and Run drops those jobs later. Start fails only if a node of another
// cluster has this node's ID.
func (r *Replicator) Start(ctx context.Context, node Node) error {
	r.node = node
	r.registerMetrics()
	r.resync.due.Store(true)
	r.lease.lostAt.Store(time.Now().UnixMilli())
	r.loadCheckpoints(ctx)
	err := r.acquire(ctx)
	if errors.Is(err, ErrOtherCluster) {
		return err
	}
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	r.stop = stop
	r.running.Go(func() { r.renewLoop(background) })
	r.running.Go(func() { r.insertLoop(background) })
	r.running.Go(func() { r.updateLoop(background) })
	r.running.Go(func() {
		ctxtime.Every(background, r.interval(), func(ctx context.Context) { r.logFailure(ctx, r.checkpoint(ctx)) })
	})
	var compared bool
	if err == nil && !r.lease.view.Load().Continued {
		limited, cancel := context.WithTimeout(ctx, startWait)
		defer cancel()
		r.logFailure(ctx, r.restore(limited))
		// The comparison finds the taken jobs even if Valkey has lost their list.
		compared = r.copyUnfinished(limited) == nil
	}
	if err == nil {
		err = r.dropTaken(ctx, false)
	}
	if err != nil && r.shared != nil { // with a holder, the jobs wait until the node has asked its peers
		r.cfg.Logger.Warn("starting without a lease: jobs that another node has taken over may run twice", "error", err)
	}
	r.running.Go(func() { r.resyncLoop(background, compared) })
	return nil
}

// Run drops, adopts and takes over jobs until ctx ends. The node's queues must be running.
func (r *Replicator) Run(ctx context.Context) error {
	var takingOver sync.WaitGroup // beside the adoption, so that the first jobs run while the others still move
	defer takingOver.Wait()
	takingOver.Go(func() { r.group.Run(ctx) })
	for range ctxtime.Rounds(ctx, r.interval()) {
		if r.node.Draining() || !r.state().reachable() {
			continue
		}
		var err error
		if r.lease.view.Load().Taken > 0 {
			err = r.dropTaken(ctx, true)
		}
		r.logFailure(ctx, errors.Join(err, r.adoptInbox(ctx)))
	}
	return nil
}

// logFailure logs an error of background work, which is tried again anyway.
func (r *Replicator) logFailure(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil || errors.Is(err, errUnavailable) || errors.Is(err, ErrNoHolder) {
		return
	}
	if _, ok := r.failureLog.Allow(time.Minute); ok {
		r.cfg.Logger.Warn("replication step failed and will be retried", "error", err)
	}
}

// Close stops the Replicator.
func (r *Replicator) Close() {
	r.stop()
	r.running.Wait()
}
