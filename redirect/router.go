package redirect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/cafile"
	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// Pins stores which region has, or may have, the job of an idempotency key. A write must survive the death of the process.
type Pins interface {
	// Pinned returns the region of a key, or "" if the key has no pin or the pin has expired.
	Pinned(ctx context.Context, key [32]byte) (string, error)
	// Pin sets or replaces the pin of a key.
	Pin(ctx context.Context, key [32]byte, region string, until time.Time) error
	// Unpin removes the pin of a key, if there is one.
	Unpin(ctx context.Context, key [32]byte) error
}

// Config configures a Router. Self, Provider and Pins are required.
type Config struct {
	// Self is the node's own region, and NodeID its id.
	Self, NodeID string
	Provider     Provider
	// ProviderName is shown in Status.
	ProviderName string
	Pins         Pins
	// ListsSeeds says that the provider may list only some nodes of a region. The Router then learns the others, if Seal has a secret.
	ListsSeeds bool
	// Remembered is what Router.Learned returned before a restart.
	Remembered []Region
	// Members returns the node's own cluster, which it names to the other regions. It may be nil.
	Members func() []cluster.Member
	// Seal signs the requests to other regions.
	Seal cluster.Seal
	// Dial opens the connections to other regions. Nil uses a net.Dialer.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Authorities, if not nil, replaces the system's root certificates for each new connection. Only a node can set it.
	Authorities *cafile.File
	// WrapTransport wraps the transport of the requests to other regions, for example to trace them. It may be nil.
	WrapTransport func(http.RoundTripper) http.RoundTripper
	// Changed is called when the result of Nodes may have changed. It must not block, and may be nil.
	Changed func()
	// Successor returns the region that takes the jobs of a drained or lost one, or "". Retired reports whether a drained region has
	// none left. Both may be nil.
	Successor func(region string) string
	Retired   func(region string) bool

	// PollInterval is the time between two rounds of discovery and probes of all nodes. The default is 30 s. The nodes
	// in use are also probed twice a second.
	PollInterval time.Duration
	// HopTimeout bounds the wait for the response headers of a hop. It must exceed the other regions' direct attempt
	// timeout. The default is 7 s.
	HopTimeout time.Duration
	// MaxRegions is how many regions one request may try. The default is 3.
	MaxRegions int
	// SharedIdempotency says that all regions share one idempotency store. Every request then tries the nearest region
	// first. Otherwise a request that is not idempotent first tries the region that the hash of its key chooses.
	SharedIdempotency bool
	// GateCooldown is how long a target's requests are not redirected after a tour has failed. Zero disables the gate.
	GateCooldown time.Duration
	// RetryAfter is the wait reported in an ExhaustedError.
	RetryAfter time.Duration
	// PinTTL is how long a key stays pinned while its job may be unfinished. The default is 26 h. CompletedPinTTL replaces
	// it once the target's response has arrived. The default is 30 min.
	PinTTL, CompletedPinTTL time.Duration
	// SucceededPinTTL replaces CompletedPinTTL after a 2xx, if it is longer.
	SucceededPinTTL time.Duration

	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Router redirects requests to other regions. It is safe for concurrent use.
type Router struct {
	cfg       Config
	transport http.RoundTripper
	closeIdle func()
	metrics   metrics
	table     table
	gates     gates
	keys      keyLocks
	probed    chan struct{} // closed when the first round of probes has ended
}

const (
	// connectTimeout allows for one lost SYN on an intercontinental route.
	connectTimeout = 2 * time.Second
	// idleTimeout is shorter than a node's own, so that a hop is not written to a connection that the peer is closing.
	idleTimeout  = 90 * time.Second
	maxIdleConns = 256 // per node
)

// New returns a Router. It contacts nothing until Run is called.
func New(c Config) (*Router, error) {
	if err := CheckName(c.Self); err != nil {
		return nil, err
	}
	if c.Provider == nil || c.Pins == nil {
		return nil, errors.New("redirect: Config.Provider and Config.Pins are required")
	}
	c.NodeID = cmp.Or(c.NodeID, c.Self)
	c.PollInterval = cmp.Or(c.PollInterval, 30*time.Second)
	c.HopTimeout = cmp.Or(c.HopTimeout, 7*time.Second)
	c.MaxRegions = cmp.Or(c.MaxRegions, 3)
	c.PinTTL = cmp.Or(c.PinTTL, 26*time.Hour)
	c.CompletedPinTTL = cmp.Or(c.CompletedPinTTL, 30*time.Minute)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Changed == nil {
		c.Changed = func() {}
	}
	if c.Members == nil {
		c.Members = func() []cluster.Member { return nil }
	}
	if c.Successor == nil {
		c.Successor = func(string) string { return "" }
	}
	if c.Retired == nil {
		c.Retired = func(string) bool { return false }
	}
	if c.Dial == nil {
		c.Dial = new(net.Dialer).DialContext
	}
	transport := newRegionTransport(&c)
	var wrapped http.RoundTripper = transport
	if c.WrapTransport != nil {
		wrapped = c.WrapTransport(transport)
	}
	return &Router{
		cfg: c, transport: wrapped, closeIdle: transport.closeIdle, metrics: newMetrics(c.Registerer), probed: make(chan struct{}),
		table: table{learns: c.ListsSeeds},
	}, nil
}

// MaxWait is how long a tour takes if it makes the most hops and each runs into its timeout.
func (rt *Router) MaxWait() time.Duration {
	return time.Duration(tour.MaxHops(rt.cfg.MaxRegions)) * rt.cfg.HopTimeout
}
