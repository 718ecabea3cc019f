package routes

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

const (
	// reasonStreams is the fault.Limit.Reason of a standing stream above its limit.
	reasonStreams = "route_streams"
	// streamUsers is how many users may have Config.MaxSockets standing streams each. A client can invent users.
	streamUsers = 10
)

// standingStreams counts the standing streams that the node has open to backends. The zero value is ready for use.
type standingStreams struct {
	mu     sync.Mutex
	byUser map[string]int
	total  int
}

// add counts a stream, or returns a fault if its user has limit of them.
func (s *standingStreams) add(user string, limit int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.byUser[user] >= limit:
		return errStreams("the user", limit)
	case s.total >= streamUsers*limit:
		return errStreams("the node", s.total)
	case s.byUser == nil:
		s.byUser = make(map[string]int)
	}
	s.byUser[user]++
	s.total++
	return nil
}

func errStreams(holder string, limit int) error {
	detail := fmt.Sprintf("%s has %d open event streams; raise AQUIFER_WS_MAX_CLIENT_CONNECTIONS to allow more", holder, limit)
	return errTooManyOpen(reasonStreams, limit, detail)
}

func (s *standingStreams) remove(user string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byUser[user]--
	s.total--
	if s.byUser[user] == 0 {
		delete(s.byUser, user)
	}
}

func (s *Service) reserveStream(user string, atPort bool) (release func(), err error) {
	if atPort && s.cfg.PortSockets > 0 {
		return s.reserveAtPort(reasonStreams)
	}
	if err := s.streams.add(user, s.cfg.MaxSockets); err != nil {
		return nil, err
	}
	return func() { s.streams.remove(user) }, nil
}

// admitStanding counts a response that is a standing stream, or closes it and returns a fault. The node cannot decide earlier,
// because only the response shows whether a GET opens a stream.
func (w *waiter) admitStanding(resp *relay.Response, user string) (*relay.Response, error) {
	release, err := w.service.reserveStream(user, w.client.AtPort)
	if err != nil {
		if w.relay != nil {
			w.relay.Leave()
		}
		return nil, err
	}
	stop := w.service.OnRevoked(user, w.arrived, func() { _ = resp.Standing.Close() })
	w.endStream = func() { stop(); release() }
	w.countSocket(1)
	return resp, nil
}

// closeStanding undoes admitStanding, if that has counted the response.
func (w *waiter) closeStanding() {
	if w.endStream != nil {
		w.endStream()
		w.countSocket(-1)
	}
}

// OnCloseSockets calls f when the node closes its sockets, unless stop is called first.
func (s *Service) OnCloseSockets(f func()) (stop func() bool) {
	return context.AfterFunc(s.sockets.closing, f)
}

// OnRevoked is revocation.List.OnRevoked.
func (s *Service) OnRevoked(user string, requested time.Time, end func()) (stop func()) {
	return s.cfg.Revocations.OnRevoked(user, requested, end)
}
