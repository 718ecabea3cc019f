// Package failover moves jobs between regions: those of a lost region by a takeover of their copies (takeover.go), and those of a
// drained region, or of one that cannot connect to their target, by a handoff (drain.go, unreachable.go). obstacles.go decides which
// jobs may move.
//
// Every node stores a record of each region whose jobs have moved (records.go), and passes it on (exchange.go). The records only
// direct requests and searches (lookups.go). Which node has a job is decided as within a cluster, by Valkey or by the handoff.
//
// Service.mu and the mutexes of its parts are never held during a call to another node, and never two at a time.
//
// A region is taken over automatically once more than half of the regions confirm its silence, which includes a region whose nodes
// were all stopped without a drain. Regions that are asleep, drained or already taken over do not count. A takeover fails while any
// node of the region responds or reaches Valkey. It needs the same Valkey, encryption keys and replication group in both regions.
//
// A node that has lost both Valkey and more than half of three or more regions expects a takeover. After about 3 s it stops
// starting replicated jobs and their webhooks. If the other regions and Valkey are gone for good, only a restart with
// AQUIFER_REGION_FAILOVER=off releases them.
//
// A move never bypasses a pause. The jobs of a host that was paused only in a lost region stay in Valkey until an operator resumes
// the host in the fleet, or pauses it in the new region too. A job that waits in Valkey is cancelled only when a node gets it, and
// later jobs with its order key wait for it. A host name that does not resolve counts as private. Usage, the limits of an override
// and the owners of objects do not move.
//
// After a move, the old region's filters find the jobs for 32 days, and GET /results for two. A job that a drained region passes on
// counts as accepted by the new region, and one that it cannot pass on gets 503. The regions involved search each other for
// idempotency keys and order keys for about a day. Each new job waits for that search while jobs move, and for a minute afterwards.
// With automatic failover and copies in Valkey, order keys are searched at all times. Of two jobs that different regions have
// accepted, the nodes' clocks decide which is the earlier.
package failover

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/keylookup"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/regionkeys"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/agenda"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// tick is the resolution of the package's timers.
const tick = 500 * time.Millisecond

// Config configures a Service.
type Config struct {
	Region, NodeID string
	// Mode is the value of AQUIFER_REGION_FAILOVER.
	Mode string
	// Takeover is how long the region must be gone before its jobs leave.
	Takeover time.Duration
	// QueuedTTL and KeyTTL are how long order keys and idempotency keys are searched for in other regions after a move.
	// After CompletedTTL, that covers only the idempotency keys that those regions had by then.
	QueuedTTL, KeyTTL, CompletedTTL time.Duration
	SharedKeys                      bool // shared idempotency is on
	Allowed                         Domains

	Records *Records
	// MemberProtocol returns the protocol version of a member.
	MemberProtocol func(id string) protocol.Version
	Census         *census.Table
	Router         *redirect.Router
	Store          store.Store
	Copies         *replication.Valkey // nil unless the copies are in Valkey
	Group          replication.Group   // of this region; nil without replication
	Cluster        *membership.Cluster // nil without a cluster
	Keys           *keylookup.Service  // likewise
	Order          *ordering.Sequencer // nil if the store has no order keys

	Taker     *handoff.Taker
	Holds     *handoff.Holds
	Scheduler *agenda.Agenda
	// Unreachable has the other regions as its peers.
	Unreachable *reach.Mover

	// Ready is the node's readiness.
	Ready func() error
	// Lacks names a route or pool that this node does not have, or returns "". Either argument may be empty.
	Lacks func(route, pool string) string
	// MayRepeat reports whether this region has the original of a held job, or an absent member that may have it.
	MayRepeat func(ctx context.Context, held job.Snapshot) bool
	// RoutingKey returns the key that selects a job's owner in a cluster.
	RoutingKey func(*job.Job) string
	// HasClient reports whether a client of a route waits at this node for a job.
	HasClient func(job.ID) bool
	// Paused reports whether an operator has paused a host or a pool.
	Paused func(host string) bool
	// PausedOnlyIn reports whether one is paused in another region, and not in this one.
	PausedOnlyIn func(region, host string) bool
	// RouteTarget returns the target of a route, or "" if the node lacks it.
	RouteTarget func(route string) string
	// Repeated is intake.Config.Repeated.
	Repeated func(ctx context.Context, r *job.Request, id job.ID) (cancelled, deleted bool)
	// DiskFull and KeyBudget are Full and Budget of regionkeys.Config.
	DiskFull  func() bool
	KeyBudget func() int64
	// HeldJobs counts the jobs of the store's former node.
	HeldJobs func() int
	// Backlog counts the node's unfinished jobs and pending webhooks.
	Backlog func() int
	// Transcripts is sessions.Service.DrainProgress. It is nil without Pebble transcripts.
	Transcripts func() (left int, refused bool)
	LookupIP    func(ctx context.Context, host string) ([]netip.Addr, error)
	Logger      *slog.Logger
	Registerer  prometheus.Registerer
}

// Service is a node's part in the failover between regions. It is safe for concurrent use.
type Service struct {
	Config
	// RegionKeys has the other regions' idempotency keys. The caller runs it, and reports the node's jobs to it.
	RegionKeys *regionkeys.Service

	startedAt  time.Time
	giver      *handoff.Giver
	doubts     chan struct{} // signalled when a handoff has left jobs in doubt
	answers    expiring[question, answer]
	localKeys  expiring[job.OrderHash, struct{}] // the order keys that no other region has
	held       heldJobs
	leaving    replication.Suspended // those of HoldForDrain
	leavingMu  sync.Mutex            // keeps an addition to leaving apart from a change of handingOff
	handingOff atomic.Bool           // the region is drained, and its destination accepts jobs
	takeovers  atomic.Int32          // those that this node is running
	failureLog ratelog.Limiter

	mu       sync.Mutex           // guards the fields below
	heardAt  map[string]time.Time // when each other region last responded, or was first listed
	unheard  map[string]bool      // status.Unheard
	statuses map[nodeName]status  // the latest of each other node
	own      progress             // of this node's drain
	noCopies map[string]bool      // the silent regions that have nothing in Valkey
	waiting  map[string]obstacles // the jobs of each lost region that this node has left in Valkey
}

// New returns a Service that contacts no node before Run.
func New(ctx context.Context, c Config) (s *Service, err error) {
	s = &Service{
		Config: c, startedAt: time.Now(), doubts: make(chan struct{}, 1), heardAt: make(map[string]time.Time), statuses: make(map[nodeName]status),
		unheard: make(map[string]bool), noCopies: make(map[string]bool), waiting: make(map[string]obstacles),
	}
	if s.RegionKeys, err = s.newRegionKeys(ctx); err != nil {
		return nil, err
	}
	s.giver, err = s.newGiver()
	return s, err
}

// Routes returns the operator's routes and those between nodes.
func (s *Service) Routes() []mux.Route {
	return []mux.Route{
		peerRoute(statusPath, s.serveStatus),
		peerRoute(questionPath, s.answerHere),
		peerRoute(orderPath, s.serveOrder),
		peerRoute(orderChangesPath, s.serveOrderChanges),
		peerRoute(keyPath, s.serveKey),
		{Pattern: "POST " + regionkeys.Path, Access: mux.Peer, Handler: OnlyPeers(s.RegionKeys.ServeHTTP)},
		peerRoute(takeoverPath, s.serveTakeover),
		{Pattern: "POST " + relayPath + "{node}/{path...}", Access: mux.Peer, Handler: OnlyPeers(s.serveHandoff)},
	}
}

// Run follows the other regions until ctx ends, and moves jobs until stopping does.
func (s *Service) Run(ctx, stopping context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	moving, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(stopping, cancel)()
	running.Go(func() { s.exchangeLoop(ctx) })
	running.Go(func() { s.drainLoop(moving) })
	if s.Copies != nil {
		running.Go(func() { s.policyLoop(ctx) })
		running.Go(func() { s.takeoverLoop(moving) })
		running.Go(func() { ctxtime.Every(ctx, tick, s.releaseHeld) })
	}
	if s.automatic() {
		running.Go(func() { s.Unreachable.Run(moving, s.moveUnreachable) })
	}
	for s.giver.Resume(moving) == nil { // it fails only once the store has closed
		select {
		case <-s.doubts:
		case <-moving.Done():
			return nil
		}
	}
	return nil
}

// Moving reports whether a search can miss a job because it is moving between regions.
func (s *Service) Moving() bool { return s.Records.MovedWithin(settleTime) }

// TakingOver reports whether this node is moving copies from a lost region. They are then in no store.
func (s *Service) TakingOver() bool { return s.takeovers.Load() > 0 }

// MovedWithin is Records.MovedWithin.
func (s *Service) MovedWithin(d time.Duration) bool { return s.Records.MovedWithin(d) }

func (s *Service) automatic() bool { return scopeOfMode(s.Mode) != unresolved }

func (s *Service) members() exchange.Peers {
	if s.Cluster == nil {
		return exchange.None{}
	}
	return s.Cluster
}

func (s *Service) regions() exchange.Regions { return exchange.Regions{Router: s.Router} }

// locked calls f with s.mu held.
func (s *Service) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// logFailure logs an error of background work, which is tried again anyway.
func (s *Service) logFailure(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	if _, ok := s.failureLog.Allow(time.Minute); ok {
		s.Logger.Warn("a step of regional failover failed and will be retried", "error", err)
	}
}

// Diagnose adds the jobs that cannot run or move to the fleet's health.
func (s *Service) Diagnose(f *fleetwire.Findings) {
	if s.held.Any() && !s.mayStartCopied() {
		f.Faultf("Region %s starts no replicated jobs, because it cannot reach Valkey and other regions may have taken them. Restore the link. "+
			"If Valkey is gone for good, point AQUIFER_VALKEY_URL at a new one.", s.Region)
	}
	if s.hasValkey() && s.Copies.Status().JobsToAdopt > 0 {
		// A node also refuses jobs while it joins or stops, or while its disk is busy.
		err, _ := errors.AsType[*fault.Error](s.Taker.Room(0))
		if err != nil && err.Limit != nil && err.Limit.Reason != admit.SyncLag {
			f.Faultf("Jobs wait in Valkey for node %s, which cannot take them (%v). Give it more disk space or memory.", s.NodeID, err)
		}
	}
	if s.Drained() {
		for _, sentence := range s.regionProgress().sentences(s.Region) {
			f.Faultf("The drain of %s cannot finish: %s.", s.Region, sentence)
		}
	}
	for region, r := range s.Records.all() {
		var left obstacles
		if s.locked(func() { left = s.waiting[region] }); r.Taken && !r.Done {
			for _, sentence := range left.sentences(takeoverCommand + region) {
				f.Faultf("The takeover of %s cannot finish: %s.", region, sentence)
			}
		}
	}
}
