package node

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/admit"
	"github.com/aquifer-fleet/aquifer/node/agenda"
	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/batches"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/admission"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/cancellation"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/schema"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/signing"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/payload"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/runner"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/duplicates"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/failover"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/idempotency"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/inheritance"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/pool"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/jobmetrics"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/load"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fence"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/sendlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/web/webrecords"
	"github.com/aquifer-fleet/aquifer/node/queue"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/worker"
	"github.com/aquifer-fleet/aquifer/redirect"
	"github.com/aquifer-fleet/aquifer/registry"
)

// How the parts call each other. See also docs/internals/architecture.md.
//
//	client -> api -> proxy -> intake                    the client waits for the target's response
//	           |       '----> worker                    a direct attempt, with a permit from the job queue
//	           '---> intake -> admission
//	                   |-----> shared idempotency store Claim, Stored
//	                   |-----> store                    Insert
//	                   '-----> job queue                Reserve, Push
//
//	job queue -> runner -> worker -> store              Begin, Retry
//	                         |-----> dispatch -> egress -> target
//	                         '-----> completion -> store                     Finish: the result and the pending webhook
//	                                     |-------> shared idempotency store  Ended
//	                                     |-------> hub                       wakes streams, which may confirm the result
//	                                     '-------> webhook queue             Reserve, Push
//
//	webhook queue -> runner -> webhook -> store         Settle, Postpone
//	                              '-----> dispatch -> egress -> receiver
//
//	scheduler -> store                                  Due, Requeue, Expire
//	    |------> job queue, webhook queue               Resume, Push, Withdraw
//	    '------> completion                             fails jobs at their deadlines

// parts holds the components of a running node, in the order in which assemble builds them.
type parts struct {
	// store is what the parts read and write. local is the same without replication, and has all optional interfaces.
	store, local store.Store
	replicator   *replication.Replicator // nil without replication
	// superseded ends when another process has started with this node's ID.
	superseded context.Context
	// delayer is the store, and delayed counts its delayed jobs. Both are nil if the store does not support delays.
	delayer store.Delayer
	delayed *atomic.Int64
	// attempts is the context of all requests to targets and receivers. abortAttempts cancels it.
	attempts      context.Context
	abortAttempts context.CancelFunc
	// deliveries is the child of attempts for the requests to receivers. abortDeliveries cancels it.
	deliveries      context.Context
	abortDeliveries context.CancelFunc

	policy       *targets.Policy
	tracer       *tracing.Tracer // nil without tracing
	egress       *egress.Client
	reach        *reach.Monitor // nil without handoff
	mover        *reach.Mover   // likewise
	pools        *pool.Registry
	shared       *idempotency.Shared // nil without a shared idempotency store
	signer       *signing.Signer
	schemas      *schema.Checker // nil without schema validation
	hub          *events.Hub
	gate         *admit.Gate
	writesLag    atomic.Bool // a write has lasted for about the limit on the sync lag
	metrics      *jobmetrics.Recorder
	ledger       *usage.Ledger
	users        *userlimit.Policy
	holds        *handoff.Holds // nil without handoff
	isolation    *isolation.Guard
	fence        func() *fence.Fence // returns nil if no route restricts its users
	revocations  *revocation.List    // nil without tokens
	records      *webrecords.Store   // store, with the web requests
	payloads     *payload.Holder
	prompts      placement.Prompts
	siteSessions *sitesession.Limits // nil without WebSockets
	webhooks     *queue.Queue
	completion   *worker.Ending
	clients      *relay.Clients
	sendLimit    *sendlimit.Limiter // nil without Deps.Descriptors
	jobRunner    *runner.Jobs
	hookRunner   *runner.Webhooks
	jobs         *queue.Queue
	scheduler    *agenda.Agenda
	order        *ordering.Sequencer // nil if the store does not support order keys
	canceller    *cancellation.Canceller
	batches      *batches.Service
	targets      *targets.Service
	pauses       *pauses.Service
	admission    *admission.Controller
	regions      *redirect.Router  // nil without regions
	listing      fleet.Listing     // the provider of regions
	pins         redirect.Pins     // nil without regions
	regionMoves  *failover.Records // nil without regions
	// regionClient and regionSigner reach the nodes of other regions.
	regionClient *egress.Client
	regionSigner cluster.Seal
	regionReach  *reach.Monitor      // nil without regions or a peer secret
	failover     *failover.Service   // likewise
	cluster      *membership.Cluster // nil without a cluster
	membership   sync.WaitGroup      // done once the node has left its cluster
	keys         *keylookup.Service  // nil without a cluster
	handoff      *membership.Handoff // nil without handoff
	duplicates   *duplicates.Service // nil without a cluster
	census       census.Table
	knownHosts   knownhosts.Set
	heir         *inheritance.Heir // nil if the store cannot hold jobs
	taker        *handoff.Taker
	load         *load.Reporter
	registration *registry.Registration // nil without a control plane
	server       *http.Server

	features []feature
	drained  bool // the features' drain hooks have been called; owned by the goroutine of Run
	// callDeadline is when the shutdown cuts calls. It is set before the drain hooks, and may be extended later.
	callDeadline atomic.Pointer[time.Time]
	// keepsSites is set before the drain hooks if the shutdown itself ends the web requests and the sockets of routes.
	keepsSites bool
	// adapterEnded receives a value when the Run of an adapter has returned. It is nil without adapters.
	adapterEnded chan struct{}

	// transcriptsUntil is when the transcripts that a shutdown has left on the disk expire, in Unix ms.
	transcriptsUntil atomic.Int64
	// checkTranscripts sets transcriptsUntil while their store is open. It is nil if there can be none.
	checkTranscripts func()
}

// feature is how an optional component plugs into the node. Each enabled feature registers one, and every field may be nil.
// The node calls wrap, drain and stop in reverse order of registration, and all other hooks in order.
type feature struct {
	// name identifies the feature in shutdown logs and errors.
	name string

	// configure adds the feature's handlers and callbacks to the API.
	configure func(*api.Config)
	// routes are the HTTP routes that the feature adds to the API.
	routes []mux.Route
	// wrap adds middleware around the API. It runs before the token check, so it must not serve routes of its own.
	wrap func(http.Handler) http.Handler
	// health adds the feature's entry to GET /health.
	health func(*api.Health)
	// diagnose adds the feature's faults and notices to GET /fleet/health. It must not block. Equal sentences of several nodes are merged.
	diagnose func(*fleetwire.Findings)
	// regionDrained reports whether an operator has drained the node's region, so that its failing readiness is no fault.
	regionDrained func() bool
	// measure adds the feature's readings to the node's load report.
	measure func(*load.Readings)
	// ping adds the feature's fields to a ping to the control plane.
	ping func(*registry.Report)
	// ready returns an error while GET /ready must fail, also for sites. It must not use the disk.
	ready func() error
	// usage returns the bytes that the feature uses on disk and in memory outside the Go heap. They count toward admission limits.
	usage func() (disk, memory int64)
	// backup writes the feature's files into the directory of a backup.
	backup func(ctx context.Context, dir string) error

	// start is called after recovery and before any job starts.
	start func()
	// run gets its own goroutine, and must return when ctx ends. An error shuts the node down.
	run func(ctx context.Context) error
	// serving is called once the node is ready.
	serving func()
	// drain is called when the shutdown begins. ctx ends with the time allowed for work. If drain returns a function, the node
	// calls it before aborting attempts, to wait for the feature.
	drain func(ctx context.Context) (wait func())
	// closing is called once load balancers have had time to notice the shutdown, and before the port closes.
	closing func(ctx context.Context, calls *callDrain)
	// stop is called after the servers have closed and before the store closes. It should return by deadline.
	stop func(deadline time.Time) error
	// close releases resources. It is also called when the node fails to start.
	close func()
}

func (p *parts) register(f feature) { p.features = append(p.features, f) }

// wakeScheduler notifies the scheduler of a retry. Retries form a cycle (scheduler, queue, runner, scheduler), so the runners
// are built with this method before the scheduler exists.
func (p *parts) wakeScheduler(at time.Time) { p.scheduler.Wake(at) }

// backlog returns the number of unfinished jobs, delayed or not, and of pending webhooks.
func (p *parts) backlog() int {
	return p.jobs.Stats().Backlog + p.delayedJobs() + p.webhooks.Stats().Backlog
}

// usage returns the readings of the store, plus the disk space and the memory that features use.
func (p *parts) usage() store.Usage {
	u := p.store.Usage()
	for _, f := range p.features {
		if f.usage != nil {
			disk, memory := f.usage()
			u.Bytes, u.Memory = u.Bytes+disk, u.Memory+memory
		}
	}
	return u
}
