package pauses

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// joinPatience is how long a node that starts holds its jobs for running nodes that it cannot join. It does not wait for members that are
// merely silent, because those have often stopped for good.
const joinPatience = 30 * time.Second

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
	s.mu.Unlock()
	informed := s.heardFromInformed()
	for !informed && s.cfg.Regions != nil && waiting.Err() == nil {
		responses, _ := s.share(waiting, regionMessage{})
		if informed = len(responses) > 0 || s.cfg.Regions.AllAsleep(); !informed {
			ctxtime.Sleep(waiting, readyInterval)
		}
	}
	_ = s.applyRoutes(ctx)               // likewise
	s.awaiting.Store(s.cfg.Peers != nil) // until release has the result of an exchange
	s.starting.Store(false)
	if asked {
		s.release(ctx, asked)
	}
	if s.held.Load() { // the routes do not wait any longer
		s.cfg.Released()
	}
}

// heardFromInformed reports whether a peer that had the cluster's records has responded to the latest exchange.
func (s *Service) heardFromInformed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.reports {
		if !r.Uninformed {
			return true
		}
	}
	return false
}

// AwaitJoin waits out the node's first exchange, during which Holds would rule out a direct attempt. s may be nil.
func (s *Service) AwaitJoin(ctx context.Context) {
	if s == nil || !s.starting.Load() {
		return
	}
	chans.Await(ctx, s.joined)
}

// Holds reports whether a host's jobs must wait, because the node may have missed its pause or its limit. Calls of routes wait only for
// the first exchange, so that a site outlasts the loss of its other nodes. Holds takes no lock of the Service, so a queue may call it.
// s may be nil.
func (s *Service) Holds(host string) bool {
	if s == nil || !s.starting.Load() && !s.awaitsPeers(host) {
		return false
	}
	if !s.held.Swap(true) {
		chans.Notify(s.changed)
	}
	return true
}

func (s *Service) awaitsPeers(host string) bool {
	if !s.uninformed.Load() {
		return false
	}
	if _, isPool := job.PoolOfHost(host); isPool || isLoopback(host) {
		return false
	}
	if s.awaiting.Load() {
		return !slices.Contains(s.cfg.RouteHosts(), host)
	}
	return len(s.cfg.Peers.PeerIDs()) > 0
}

// release lets the held jobs start, unless a node that it cannot join may have records that the node lacks. asked is the result of an exchange.
func (s *Service) release(ctx context.Context, asked bool) {
	mayLack := s.uninformed.Load() && !s.heardFromInformed()
	awaits := mayLack && time.Since(s.loadedAt) < joinPatience && s.cfg.Unlisted()
	if asked && !awaits {
		_ = s.applyRoutes(ctx) // Run tries again
		s.uninformed.Store(false)
	}
	if changed := s.awaiting.Swap(awaits) != awaits; (changed || !awaits) && s.held.Swap(false) {
		s.cfg.Released()
	}
}
