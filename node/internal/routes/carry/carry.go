// Package carry lets the node that has a stream's client, the carrier, read the stream straight from the backend. The
// call's owner still makes every decision, but does no work for each event, and its death does not end the stream.
//
//  1. The carrier forwards the call as usual, with an offer (offer.go).
//  2. The call waits in the owner's queue. In place of a request to the backend, its worker sends the carrier an order,
//     which names the backend and holds no API key (owner.go).
//  3. The carrier sends the request (stream.go), and responds to the order with reports (reporter.go). The worker reads
//     them as the backend's response, so it retries, fails over and counts as for any other call.
//  4. If the owner accepts the response as a stream, it sends the carrier only its headers. The carrier passes its own
//     copy of the body to the client. From then on it reports every few seconds, and leaves out most events.
//
// The owner ends a stream early only with an explicit cancellation. A broken connection ends nothing: the stream is
// then stranded. Its carrier finishes it, counts its tokens, and tells the other members which slots it occupies
// (slots.go).
//
// The tokens are counted at most once. The owner counts them unless the last report says that the carrier has, or the
// carrier has stopped responding.
//
// An order is a request of its own, because a proxy between two nodes may drop an interim response. Its connection also shows each
// node when the other dies. The reports replace each token's event with an empty one, which keeps the count for estimates. Where
// the owner looks for the IDs of objects, they hold every event, in batches.
//
// # Which calls are carried
//
// A node carries model calls that ask for a stream, unless the route's recent streams had fewer than about twelve events. On a
// site, it carries requests that accept text/event-stream, and those to a path that has lately streamed. The owner relays these
// itself:
//
//   - Calls with an idempotency key, model calls on a route with resume_for, answers that a page can resume, and MCP.
//   - Calls to a backend at localhost, unless the nodes share a machine, and calls from or to another region.
//   - Calls to a backend that the carrier lacks, cannot connect to, or has another API key for.
//   - Calls whose body the owner keeps on disk, or changes if it is over 768 KiB, as it does to rename a model.
//
// # Failures
//
// If the owner dies, a call that still waited in its queue gets 504. A stranded stream cannot be cancelled or retried, and does not
// count against its user's max_concurrent. Its job ends as failed, although the client has the response. If the carrier dies, the
// owner frees its slots within about 5 s. If only the link fails, the stream goes on but its slot is freed, so the backend may get
// more than max_concurrent.
package carry

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
)

// Cluster is what a Service needs of the node's cluster.
type Cluster interface {
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Post and Open are those of cluster.Forwarder.
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
	Open(ctx context.Context, id, path string, body []byte) (io.ReadCloser, error)
	// Responds reports whether a node is a member, and has no overdue probe.
	Responds(id string) bool
	// RouteOwner returns the member that schedules all calls of a route. Its ID is empty if there is no such member.
	RouteOwner(route string) (id string, local bool)
	// SharesServer reports whether a URL leads every member to the same server.
	SharesServer(url string) bool
}

// Config configures a Service.
type Config struct {
	Cluster Cluster
	// Client sends the requests to backends. It must follow no redirect.
	Client *egress.Client
	// Address is pool.Registry.Address.
	Address func(pool string, c *dispatch.Call) bool
	// NewSpool returns the buffer between a backend and its client.
	NewSpool func() *sink.Spool
	// Occupy sets how many slots of a target's backend the stranded streams of all members occupy.
	Occupy func(target, backend string, slots int)
	// OnRevoked is revocation.List.OnRevoked.
	OnRevoked func(user string, requested time.Time, end func()) (stop func())
	// Stopping reports whether the node's shutdown no longer waits for its calls.
	Stopping   func() bool
	Isolation  *isolation.Guard
	Calls      *calls.Recorder
	Registerer prometheus.Registerer
}

// Service is a node's part in carried calls, as their owner and as their carrier. It is safe for concurrent use.
type Service struct {
	cfg     Config
	lengths lengths
	slots   slotTable
	orders  *prometheus.CounterVec

	mu          sync.Mutex           // guards the fields below
	offers      map[string]*offer    // by ticket
	unreachable map[string]time.Time // until when orders are declined, by backend
}

// New returns a Service. The caller must call Run.
func New(c Config) *Service {
	s := &Service{cfg: c, offers: map[string]*offer{}, unreachable: map[string]time.Time{}}
	s.slots.wake = make(chan struct{}, 1)
	s.orders = promauto.With(c.Registerer).NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_carried_calls_total",
		Help: "Orders of owners to send the request of this node's client, by outcome: reported, stranded, declined.",
	}, []string{"outcome"})
	return s
}
