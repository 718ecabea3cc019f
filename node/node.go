// Package node configures, assembles and runs one Aquifer node.
//
// Get a Config from [DefaultConfig] or [FromEnv], pass it to [New], and call [Node.Run]. New starts nothing. Run opens the
// ports and the store, recovers the work that the previous process left, serves requests, and returns after the shutdown.
//
// A program that embeds a node can call it in process with [Node.Client], serve it with [Node.Handler], and supply its own
// store with Deps.OpenStore. See docs/guides/go.md.
//
// Some settings fill several fields of a Config, so a program must change those together:
//
//   - The port is Listen, and with Fly.io regions also Port.
//   - The node's ID is NodeID and Cluster.SelfID.
//   - The Valkey URL is Valkey.URL and Cluster.ValkeyURL.
//   - The attempt timeout is Timeout in Targets and in Webhooks.
//
// The YAML file's entries have the types [Target] with its [Metering], and [Route] with its [Backend] and [UserLimits].
// A backend's API key is a [Secret].
package node

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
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
	// Some features need optional methods, which the documentation of package store lists.
	OpenStore func(ctx context.Context, options StoreOptions) (store.Store, error)
	// Adapters connect other protocols to the node, such as those of packages node/mcp and node/a2a. See docs/guides/go.md.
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
	// instance is always an *instance. With that type here, each package that imports this one would compile all generic code that the
	// node's parts reach, which takes seconds.
	instance interface {
		run(ctx context.Context, ready func(net.Addr)) error
		reload() error
		routeAddr(route string) net.Addr
		memoryLimit() int64
	}
	handler http.Handler
	started atomic.Bool
	ready   chan struct{} // closed when the node serves requests
	addr    net.Addr      // set before ready is closed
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
	in := newInstance(newEnv(cfg, deps))
	return &Node{instance: in, handler: in.embedded, ready: make(chan struct{})}, nil
}

// Run opens the ports and the store, recovers the work that the previous process left, and serves until ctx ends or the store
// fails. It then shuts the node down. Reaching the shutdown timeout is not an error: unfinished work stays on disk for the
// next start. A node runs only once, and a second call returns ErrStarted.
func (n *Node) Run(ctx context.Context) error {
	if !n.started.CompareAndSwap(false, true) {
		return ErrStarted
	}
	return n.instance.run(ctx, func(addr net.Addr) {
		n.addr = addr
		close(n.ready)
	})
}

// Ready returns a channel that is closed once the node serves requests. It stays open if Run fails to start the node.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Addr returns the address of the API port. It returns nil before Ready is closed, and with Deps.NoListener.
func (n *Node) Addr() net.Addr {
	if chans.Poll(n.ready) {
		return n.addr
	}
	return nil
}

// RouteAddr returns the address of the port that a route has opened for Route.Listen, or nil if there is none.
func (n *Node) RouteAddr(route string) net.Addr { return n.instance.routeAddr(route) }

// Handler returns the HTTP handler of the node's API, the same that the API port serves. It may be called before Run.
//
// A request that arrives before the node is ready waits for it. The shutdown waits for requests in progress, as it does for
// those on the API port. Later requests get status 503, as do all requests if Run fails to start the node.
//
// Without tokens, the handler serves only requests whose RemoteAddr is loopback or in Config.Auth.TrustedNetworks.
//
// On the API port, a node on Linux skips a webhook only once the client's TCP stack has acknowledged the result on its
// event stream. Through Handler and Client it cannot see that, and skips the webhook once it has flushed the result.
func (n *Node) Handler() http.Handler { return n.handler }

// Client returns a client that calls Handler in process, without a connection. The client needs no token, and may use the
// operator's routes.
func (n *Node) Client() *client.Client {
	c, _ := client.New("http://localhost", client.InProcess(auth.Grant(n.Handler(), mux.Admin))) // New fails only for an invalid URL
	return c
}

// Reload reads the YAML file with its API key files, the TLS certificate, the certificate authorities and the token files
// again and applies them to the running node. SSL_CERT_FILE is read only if FromEnv was given that variable.
// Overrides and the limits learned from targets are kept. Each file is applied unless it is invalid, which is reported
// as a *ConfigError that lists every problem. So is a YAML file that leaves a route that works without a working backend.
// That check can take a few seconds. The node repeats it in the background, and applies the file once it passes.
func (n *Node) Reload() error { return n.instance.reload() }

// MemoryLimit returns the process memory, in bytes, above which the node rejects new jobs. Zero means no limit.
func (n *Node) MemoryLimit() int64 { return n.instance.memoryLimit() }
