package pauses

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// join gets the changes that the node has missed, and then lets it send. A node without peers asks the other regions.
func (s *Service) join(ctx context.Context) {
	if s.Alone() {
		return
	}
	defer close(s.joined)
	waiting, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	for s.cfg.Peers != nil && waiting.Err() == nil && s.cfg.Peers.Ready() != nil {
		ctxtime.Sleep(waiting, readyInterval)
	}
	asked := s.exchange(waiting)
	_ = s.applyRoutes(ctx) // Run tries again
	s.mu.Lock()
	s.joining = false
	s.apply()
	informed := len(s.reports) > 0
	s.mu.Unlock()
	for !informed && s.cfg.Regions != nil && waiting.Err() == nil {
		responses, _ := s.share(waiting, regionMessage{})
		if informed = len(responses) > 0 || s.cfg.Regions.AllAsleep(); !informed {
			ctxtime.Sleep(waiting, readyInterval)
		}
	}
	_ = s.applyRoutes(ctx) // likewise
	s.starting.Store(false)
	s.release(ctx, asked)
}

// AwaitJoin waits out the node's first exchange, during which Holds would rule out a direct attempt. s may be nil.
func (s *Service) AwaitJoin(ctx context.Context) {
	if s == nil || !s.starting.Load() {
		return
	}
	chans.Await(ctx, s.joined)
}

// Holds reports whether a host's jobs must wait, because the node may have missed its pause. A node that has not found its cluster
// within a second runs its jobs until it does. Holds takes no lock of the Service, so a queue may call it. s may be nil.
func (s *Service) Holds(host string) bool {
	if s == nil || !s.starting.Load() && (!s.uninformed.Load() || len(s.cfg.Peers.PeerIDs()) == 0) {
		return false
	}
	if _, isPool := job.PoolOfHost(host); isPool || isLoopback(host) { // apply holds the pools
		return false
	}
	s.held.Store(true)
	chans.Notify(s.changed)
	return true
}

// release lets the held jobs start. asked is the result of an exchange.
func (s *Service) release(ctx context.Context, asked bool) {
	if asked {
		_ = s.applyRoutes(ctx) // Run tries again
		s.uninformed.Store(false)
	}
	if s.held.Swap(false) {
		s.cfg.Released()
	}
}
