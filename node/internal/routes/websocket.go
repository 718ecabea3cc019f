package routes

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/fairshare"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// reasonSockets is the fault.Limit.Reason of a handshake above its limit.
const reasonSockets = "route_sockets"

// sockets tracks the WebSockets of all routes from the arrival of their handshakes, including those that are forwarded.
type sockets struct {
	count    atomic.Int64 // against Config.MaxSockets
	atPorts  atomic.Int64 // against Config.PortSockets, with the standing streams
	visitors fairshare.Counter
	closing  context.Context // ends when the node closes its sockets
	closeAll context.CancelFunc
}

// AdmitSocket counts a handshake against the limit on sockets. The returned context also ends with CloseSockets. Unless the error
// is a fault, the caller must call done when the handshake has failed or the socket has ended. visitor may be "", which has no share.
func (s *Service) AdmitSocket(ctx context.Context, atPort bool, visitor string) (_ context.Context, done func(), err error) {
	release, err := s.reserveSocket(atPort)
	if err != nil {
		return nil, nil, err
	}
	if limit, count := s.socketLimit(atPort); !s.sockets.visitors.Take(visitor, limit-count) {
		release()
		return nil, nil, errTooManyOpen(reasonSockets, limit, fmt.Sprintf("%.64s has most of the node's %d WebSockets", visitor, limit))
	}
	ctx, cancel := context.WithCancel(s.WithSocketMemory(ctx))
	stop := context.AfterFunc(s.sockets.closing, cancel)
	return ctx, func() { stop(); cancel(); release(); s.sockets.visitors.Release(visitor) }, nil
}

// WithSocketMemory returns a context whose WebSocket charges its buffers to the node's budget.
func (s *Service) WithSocketMemory(ctx context.Context) context.Context {
	return httpcopy.WithSocketMemory(ctx, s.cfg.SocketMemory)
}

// SessionLimits returns Config.Sessions.
func (s *Service) SessionLimits() *sitesession.Limits { return s.cfg.Sessions }

// socketLimit returns the limit that reserveSocket applies, and its use.
func (s *Service) socketLimit(atPort bool) (limit, count int) {
	if atPort && s.cfg.PortSockets > 0 {
		return s.cfg.PortSockets, int(s.sockets.atPorts.Load())
	}
	return s.cfg.MaxSockets, int(s.sockets.count.Load())
}

func (s *Service) reserveSocket(atPort bool) (release func(), err error) {
	if atPort && s.cfg.PortSockets > 0 {
		return s.reserveAtPort(reasonSockets)
	}
	return reserveOne(&s.sockets.count, s.cfg.MaxSockets, reasonSockets,
		"routes have %d open or waiting WebSockets, which is the limit of AQUIFER_WS_MAX_CLIENT_CONNECTIONS")
}

func (s *Service) reserveAtPort(reason string) (release func(), err error) {
	return reserveOne(&s.sockets.atPorts, s.cfg.PortSockets, reason,
		"the node has %d WebSockets and event streams, which is all that its memory and its limit on open files allow (ulimit -n)")
}

// reserveOne adds one to count, or returns a fault if that would exceed limit. detail is a format for the limit.
func reserveOne(count *atomic.Int64, limit int, reason, detail string) (release func(), err error) {
	if count.Add(1) > int64(limit) {
		count.Add(-1)
		return nil, errTooManyOpen(reason, limit, fmt.Sprintf(detail, limit))
	}
	return func() { count.Add(-1) }, nil
}

func errTooManyOpen(reason string, limit int, detail string) error {
	return &fault.Error{
		Kind: fault.Overloaded, RetryAfter: 5 * time.Second, Detail: detail,
		Limit: &fault.Limit{Reason: reason, Limit: int64(limit), Current: int64(limit)},
	}
}

// CloseSockets closes the connections of all WebSockets, now and from now on.
func (s *Service) CloseSockets() { s.sockets.closeAll() }

// countSocket adds to the open sockets in the metric and in the route's statistics.
func (w *waiter) countSocket(delta int) {
	w.service.metrics.sockets.WithLabelValues(w.route.Name).Add(float64(delta))
	w.stats.AddSockets(delta)
}
