package routes

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// reasonSockets is the fault.Limit.Reason of a handshake above Config.MaxSockets.
const reasonSockets = "route_sockets"

// sockets tracks the WebSockets of all routes from the arrival of their handshakes, including those that are forwarded.
type sockets struct {
	count    atomic.Int64
	closing  context.Context // ends when the node closes its sockets
	closeAll context.CancelFunc
}

// AdmitSocket counts a handshake against the limit on sockets. The returned context also ends with CloseSockets. Unless the error
// is a fault, the caller must call done when the handshake has failed or the socket has ended.
func (s *Service) AdmitSocket(ctx context.Context) (_ context.Context, done func(), err error) {
	limit := int64(s.cfg.MaxSockets)
	count := s.sockets.count.Add(1)
	if count > limit {
		s.sockets.count.Add(-1)
		return nil, nil, &fault.Error{
			Kind: fault.Overloaded, RetryAfter: 5 * time.Second, Limit: &fault.Limit{Reason: reasonSockets, Limit: limit, Current: limit},
			Detail: fmt.Sprintf("routes have %d open or waiting WebSockets, which is the limit of AQUIFER_WS_MAX_CLIENT_CONNECTIONS", limit),
		}
	}
	ctx, cancel := context.WithCancel(httpcopy.WithSocketMemory(ctx, s.cfg.SocketMemory))
	stop := context.AfterFunc(s.sockets.closing, cancel)
	return ctx, func() { stop(); cancel(); s.sockets.count.Add(-1) }, nil
}

// CloseSockets closes the connections of all WebSockets, now and from now on.
func (s *Service) CloseSockets() { s.sockets.closeAll() }

// countSocket adds to the open sockets in the metric and in the route's statistics.
func (w *waiter) countSocket(delta int) {
	w.service.metrics.sockets.WithLabelValues(w.route.Name).Add(float64(delta))
	w.stats.AddSockets(delta)
}
