// Package node configures, assembles and runs one Aquifer node.
//
// Get a Config from [DefaultConfig] or [FromEnv], pass it to [New], and call [Node.Run]. New starts nothing. Run opens the
// ports and the store, recovers the work that the previous process left, serves requests, and returns after the shutdown.
//
// A program that embeds a node can call it in process with [Node.Client], serve it with [Node.Handler], and supply its own
// store with Deps.OpenStore. See docs/guides/embedding.md.
package node

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/targets"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/connlimit"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Deps holds a node's dependencies on its environment. The zero value uses the real network and disk, and discards the log.
type Deps struct {
	// Listen opens the API port, the debug port and the ports of routes.
	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	// NoListener keeps the node from opening the API port. The API is then reachable only through Node.Handler and
	// Node.Client. It cannot be combined with a registry, which advertises that port.
	NoListener bool
	// Dial opens the node's outgoing HTTP and WebSocket connections. The egress guard checks each address first.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// LookupIP returns the IPv4 and IPv6 addresses of a route's dns+ backend. A *net.DNSError with IsNotFound means that it has none.
	// The node also uses it to notice that a name has moved, unless only Dial is set.
	LookupIP func(ctx context.Context, host string) ([]netip.Addr, error)
	// Gossip opens the ports of the gossip provider.
	Gossip gossip.Network
	// FS is the file system that holds Config.DBPath, and the L8 key and trust files.
	FS vfs.FS
	// OpenStore opens the job store in place of the built-in Pebble store. Run calls it once, and closes the store before it
	// returns. The store must pass the conformance suite in package storetest. Config.DBPath then holds only WebSocket
	// transcripts.
	//
	// The node also uses these optional methods, all but the last as documented on pebblestore.Store:
	//   - Failed: without it, the node keeps running after the store has failed.
	//   - Full: without it, GET /ready does not report a full store.
	//   - The method of store.Delayer: without it, the node rejects delayed jobs.
	//   - The methods of store.Orderer: without them, the node rejects jobs with an order key.
	//   - Identity: without it, a restarted node must wait for its own unconfirmed claims in Valkey to expire.
	//   - Finished and Import: without them, a handoff moves unfinished work but does not copy finished jobs. Replication needs
	//     them and store.Delayer.
	//   - ReplicationState and SetReplicationState: without them, a restarted node runs the expired jobs of an older Valkey snapshot again.
	//   - The methods of redirect.Pins: without them, Run fails if regions are configured.
	OpenStore func(ctx context.Context, options StoreOptions) (store.Store, error)
	// Adapters connect other protocols to the node, such as those of packages node/mcp and node/a2a. See docs/guides/embedding.md.
	Adapters []adapter.Adapter
	// OnJobEvent is called for each step of a job on this node. The node calls it concurrently, on the goroutines that do the
	// work, so it must not block. It may be nil.
	OnJobEvent func(JobEvent)
	// Registry receives the node's metrics, and GET /metrics serves its contents.
	Registry *prometheus.Registry
	// Logger receives the node's log.
	Logger *slog.Logger
	// Descriptors is the process's limit on open files, or 0 if unknown. The node keeps its clients from using them all.
	Descriptors uint64
	// Rand is the source of the random part of job IDs.
	Rand io.Reader
}

func (d Deps) withDefaults() Deps {
	if d.Listen == nil {
		var lc net.ListenConfig
		d.Listen = lc.Listen
	}
	if d.LookupIP == nil {
		resolver := &net.Resolver{StrictErrors: true} // half of the addresses must not pass for all
		d.LookupIP = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return resolver.LookupNetIP(ctx, "ip", host)
		}
	}
	if d.FS == nil {
		d.FS = vfs.Default
	}
	if d.Registry == nil {
		d.Registry = prometheus.NewRegistry()
	}
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	if d.Rand == nil {
		d.Rand = newBufferedRand()
	}
	return d
}

// ErrStarted is returned by a second call to Run.
var ErrStarted = errors.New("node: already started")

var errRegistryNeedsPort = errors.New("node: AQUIFER_REGISTRY_URL cannot be used with Deps.NoListener, because there is no port to advertise")

// Node is one Aquifer node. Its methods are safe for concurrent use.
type Node struct {
	cfg  Config
	deps Deps
	// followIP is egress.Config.LookupIP for all clients of the node.
	followIP func(ctx context.Context, host string) ([]netip.Addr, error)

	started  atomic.Bool
	draining atomic.Bool
	targets  atomic.Pointer[targets.Service] // nil until the queues exist
	via      atomic.Pointer[routes.Service]  // nil until the API exists
	embedded *embeddedHandler
	ready    chan struct{} // closed when the node serves requests
	addr     net.Addr      // set before ready is closed
	routes   []mux.Route   // every route of the API port; set before ready is closed

	viaRequests routes.Requests
	ports       ports.Set
	conns       *connlimit.Limiter              // nil without Deps.Descriptors
	certificate atomic.Pointer[certificate]     // nil without TLS
	tokens      atomic.Pointer[auth.Tokens]     // nil until the API exists
	revocations atomic.Pointer[revocation.List] // nil without tokens
	reloads     *reloads
}

// New returns a node that is not running yet. If cfg is invalid, the error is a *ConfigError that lists every problem.
func New(cfg Config, deps Deps) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if deps.NoListener && cfg.Registry.URL != "" {
		return nil, errRegistryNeedsPort
	}
	if err := cfg.Adapters.checkProvided(deps.Adapters); err != nil {
		return nil, err
	}
	deps.NoListener = deps.NoListener || cfg.stdioOnly()
	n := &Node{cfg: cfg, deps: deps.withDefaults(), embedded: newEmbeddedHandler(), reloads: newReloads(), ready: make(chan struct{})}
	if deps.Dial == nil || deps.LookupIP != nil { // a Dial alone may resolve names in its own way
		n.followIP = n.deps.LookupIP
	}
	n.conns = n.newConnLimiter()
	n.ports.Listen, n.ports.Logger = n.listenForRoute, n.deps.Logger
	return n, nil
}

// Ready returns a channel that is closed once the node serves requests. It stays open if Run fails to start the node.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Addr returns the address of the API port. It returns nil before Ready is closed, and with Deps.NoListener.
func (n *Node) Addr() net.Addr {
	select {
	case <-n.ready:
		return n.addr
	default:
		return nil
	}
}
