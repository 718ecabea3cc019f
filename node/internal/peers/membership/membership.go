// Package membership makes a node a member of a cluster. The cluster packages work with members and routing keys and have
// no notion of jobs. This package connects the two sides: it runs the membership provider, routes API requests to the
// nodes that own them, reports the node's active tenants, and hands off work at shutdown.
//
// All jobs of one user have one owner, whatever API keys they carry. A job with a shared idempotency key has the owner of that key.
// There is no index of job locations: a job's ID identifies the node that accepted it, and a lookup asks the others only if the job
// is not there.
package membership

import (
	"cmp"
	"context"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/census"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/routeowner"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// dialTimeout is how long a forwarded request waits for a connection to the owner before it tries the next candidate.
	dialTimeout = 5 * time.Second
	// announceTimeout is how long a stopping node waits for its announcement to reach the other members.
	announceTimeout = time.Second
)

// Config configures a Cluster.
type Config struct {
	// Provider supplies the member list: Static, Gossip or Valkey. ProviderName is its name in GET /health.
	Provider     Provider
	ProviderName string
	SelfID       string
	// Seal signs and verifies requests between nodes. Without a secret, peers are not authenticated.
	Seal cluster.Seal
	// PruneTTL is how long an unreachable member is skipped.
	PruneTTL time.Duration
	// DirectTimeout is how long a direct attempt may take.
	DirectTimeout time.Duration
	// RedirectWait is the extra time that the owner of a /proxy request may spend trying other regions.
	RedirectWait time.Duration
	// MaxBodyBytes is the largest request body that a peer may send.
	MaxBodyBytes int64
	// NonHolders returns a function that reports whether a member has no job of a key's tenant.
	NonHolders func(job.Key) func(id string) bool
	// Census says which absent members may hold work or use a share of the limits.
	Census *census.Table
	// RouteOwners chooses the owners of routes.
	RouteOwners *routeowner.Table
	// Reach finds the targets to which only peers can connect. It is nil without handoff.
	Reach *reach.Monitor
	// OwnedTarget returns the target of a route whose calls need one scheduler, and "" for any other name.
	OwnedTarget func(route string) string
	// PlainBasis returns what limits a route's plain calls at this node.
	PlainBasis func(route string) congestion.Basis
	// Answers returns the responses that pages can resume at this node.
	Answers func() *answers.Table
	// PoolURLs returns the URLs of a pool's members.
	PoolURLs func(pool string) []string
	// RouteOf returns the name of the route that a stored job belongs to, or "".
	RouteOf func(*job.Job) string
	// Draining reports whether the node is shutting down, and Full whether it lacks the memory or disk space for more calls.
	Draining, Full func() bool
	// PassesOn reports whether the node leaves a tenant's request to the next-ranked member.
	PassesOn func(context.Context, *job.Request) bool
	// LastNodes is the result of Nodes in the previous process, or 0.
	LastNodes int
	// MemoryLimit is that of the node in bytes, or 0 if it has none.
	MemoryLimit int64
	// Dial and MaxIdleConns configure the connections to peers.
	Dial         func(ctx context.Context, network, address string) (net.Conn, error)
	LookupIP     func(ctx context.Context, host string) ([]netip.Addr, error) // that of egress.Config
	Authorities  *cafile.File                                                 // likewise
	MaxIdleConns int
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
}

// Cluster is a node's membership in its cluster. It implements api.Cluster.
type Cluster struct {
	cfg       Config
	source    source
	owners    *cluster.Owners
	forwarder *cluster.Forwarder
	sharers   *cluster.Sharers
	signer    cluster.Seal
	peers     *egress.Client
	onlySeed  atomic.Bool // the node has started with gossip.ErrOnlySeed
}

// New returns a Cluster that contacts no other member before Run.
func New(cfg Config) (*Cluster, error) {
	c := &Cluster{cfg: cfg, signer: cfg.Seal}
	var err error
	if !c.signer.Enforced() {
		cfg.Logger.Warn("AQUIFER_PEER_SECRET is not set: any client in AQUIFER_TRUSTED_NETWORKS can pose as another node")
	}
	if c.source, err = cfg.Provider(c.askAssent); err != nil {
		return nil, err
	}
	// Peers get their own client, because they are usually at private addresses, which AQUIFER_EGRESS may forbid to jobs.
	c.peers, err = egress.New(egress.Config{
		Dial: cfg.Dial, LookupIP: cfg.LookupIP, Authorities: cfg.Authorities, DialTimeout: dialTimeout, MaxIdleConns: cfg.MaxIdleConns,
	})
	if err != nil {
		return nil, err
	}
	c.owners = cluster.NewOwners(cluster.OwnersConfig{
		View: c.source.view, Placement: placement{c}, PruneTTL: cfg.PruneTTL, Sealed: c.signer.Enforced(),
	})
	c.sharers = cluster.NewSharers(cluster.SharersConfig{
		Owners: c.owners, Learning: c.source.propagation, Assumed: c, Evidence: cfg.Census, Registerer: cfg.Registerer,
	})
	maxWaiting, maxWaitingBytes := waitingLimits(cfg.MemoryLimit)
	c.forwarder = cluster.NewForwarder(cluster.ForwarderConfig{
		MaxWaiting: maxWaiting, MaxWaitingBytes: maxWaitingBytes,
		Owners: c.owners, Transport: c.bundlingTransport(), Unsent: outbound.Unsent, Seal: c.signer, TransportSigns: true,
		AnswerTimeout: responseTimeout(cfg.DirectTimeout), Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	return c, nil
}

// waitingLimits returns how many forwarded requests may wait for a member, and how many bytes of bodies for all members. The calls of
// routes may use half, which gives their bodies the same part of the memory as on the owner.
func waitingLimits(memoryLimit int64) (requests int, bytes int64) {
	const (
		minBytes     = 64 << 20
		requestBytes = 64 << 10 // two connections with their buffers and goroutines
		// Each request holds a local port. Half of maxRequests is a target's default backlog limit.
		minRequests, maxRequests = 2048, 20_000
	)
	bytes = max(cmp.Or(memoryLimit, math.MaxInt64)/4, minBytes)
	return int(min(max(bytes/requestBytes, minRequests), maxRequests)), bytes
}

// responseTimeout is how long a forwarded request waits for the owner's response headers. It is 10 s, plus the time by which
// the owner's direct attempt may exceed 3 s.
func responseTimeout(directTimeout time.Duration) time.Duration {
	return max(10*time.Second, directTimeout+7*time.Second)
}

// askAssent asks a peer whether this node may keep using its last member list while Valkey is unreachable.
func (c *Cluster) askAssent(ctx context.Context, peer cluster.Member) (cluster.Assent, error) {
	return c.forwarder.AskAssent(ctx, peer)
}

// Nodes returns how many nodes divide the shared limits, or 0 while the number is unknown.
func (c *Cluster) Nodes() int { return c.sharers.Known() }

// Run keeps the member list current and probes unreachable members. It calls setNodes when the result of Nodes changes.
// Run returns when ctx ends or the provider fails.
func (c *Cluster) Run(ctx context.Context, setNodes func(nodes int)) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.source.run(ctx) })
	group.Go(func() error { return c.forwarder.Run(ctx) })
	group.Go(func() error { return c.sharers.Run(ctx, setNodes) })
	return group.Wait()
}

// AnnounceDraining announces to the other members that this node accepts no new work.
func (c *Cluster) AnnounceDraining(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_ = c.source.view.Announce(ctx, cluster.Draining) // a member that misses this gets a rejection and tries the next owner
}

// Status returns the cluster entry of GET /health.
func (c *Cluster) Status() cluster.Status {
	s := c.owners.Status()
	s.Provider = c.cfg.ProviderName
	if c.source.failures != nil {
		s.CoordinationFailures = c.source.failures()
	}
	if c.source.assignments == nil { // the placement then covers only routes
		s.Algorithm = "rendezvous"
	}
	if c.source.view.Roster().Fixed {
		s.Nodes = c.withProbedStates(s.Nodes)
	}
	return s
}

// withProbedStates returns a copy of a static list, whose members announce no state, with the states that probes have found.
func (c *Cluster) withProbedStates(members []cluster.Member) []cluster.Member {
	members = slices.Clone(members)
	for i, m := range members {
		if m.ID != c.cfg.SelfID {
			members[i].State = c.cfg.RouteOwners.StateOf(m.ID)
		}
	}
	return members
}

// Authenticate wraps next with the verification of peer signatures. The wrapper removes the peer-only headers from all other
// requests.
func (c *Cluster) Authenticate(next http.Handler) http.Handler {
	return cluster.NewGate(next, cluster.GateConfig{
		Seal: c.signer, MaxBodyBytes: c.cfg.MaxBodyBytes, Logger: c.cfg.Logger, Registerer: c.cfg.Registerer,
	})
}

// Routes returns the route that members call when they cannot reach Valkey. Other providers have no routes.
func (c *Cluster) Routes() []mux.Route {
	if c.source.assent == nil {
		return nil
	}
	return []mux.Route{{Pattern: cluster.AssentPath, Access: mux.Peer, Handler: cluster.NewAssents(c.source.assent)}}
}

// FromPeer reports whether a request carries a verified peer signature.
func FromPeer(r *http.Request) bool {
	hop, ok := cluster.HopOf(r)
	return ok && hop.Sealed
}

// Close closes the connections to peers.
func (c *Cluster) Close() { c.peers.Close() }
