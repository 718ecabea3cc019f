// Package liveness determines whether the other members of a cluster respond. All requests between members use this one signal.
//
// Any response shows that a peer runs, so a peer with traffic needs no probes. A probe does no work at the peer, so a slow backend or
// disk is not silence. A peer whose probes get no response passes through three states:
//
//   - While it is suspect, new requests wait. They stay unsent, and so can still go to another member.
//   - Once it is silent, new requests fail with ErrSilent, and so do the open ones that may be repeated.
//   - Once it is lost, the other watched requests fail too. The kernel keeps a frozen process's connections open, so nothing else ends them.
//
// A peer that refuses connections is not silent, because requests to it fail at once.
//
// A peer is silent after 1.5 s without a response. One that has paused before gets up to 5 s, so that owners stay in place on a
// busy machine.
package liveness

import (
	"context"
	"errors"
	"maps"
	"sync"
)

// ErrSilent is the error of a request to a peer that responds to nothing.
var ErrSilent = errors.New("the member has stopped responding")

// Peer identifies another member.
type Peer struct{ ID, Address string }

// Monitor holds the state of each peer. It is safe for concurrent use. The zero value is ready for use, and counts all peers as
// responsive unless Run is running.
type Monitor struct {
	mu    sync.Mutex // guards peers and their states
	peers map[Peer]*state
}

// Config configures Monitor.Run.
type Config struct {
	// Peers returns the current members.
	Peers func() []Peer
	// Probe sends a request to a peer. It returns false if nothing came back, not even a refusal.
	Probe func(context.Context, Peer) (reacted bool)
	// Silent is called at each tick for each silent peer.
	Silent func(Peer)
}

// Run probes the peers until ctx ends.
func (m *Monitor) Run(ctx context.Context, c Config) {
	defer m.stop()
	var probes sync.WaitGroup
	defer probes.Wait()
	for onTime := range Ticks(ctx) {
		due, silent := m.tick(c.Peers(), onTime)
		for _, p := range silent {
			c.Silent(p)
		}
		for _, p := range due {
			probes.Go(func() {
				ctx, cancel := context.WithTimeout(WithKind(ctx, Probe), maxPatience)
				defer cancel()
				if c.Probe(ctx, p) {
					m.Responded(p)
				}
			})
		}
	}
}

// tick advances all peers, and returns those that need a probe and those that are silent. A former member is kept while it has requests.
func (m *Monitor) tick(members []Peer, onTime bool) (due, silent []Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range members {
		m.stateOf(p).listed = true
	}
	maps.DeleteFunc(m.peers, func(_ Peer, s *state) bool { return !s.listed && len(s.watched) == 0 && s.verdict == nil })
	for p, s := range m.peers {
		s.listed = false
		s.advance(onTime)
		if s.startProbe() {
			due = append(due, p)
		}
		if s.silent() {
			s.abortRequests()
			silent = append(silent, p)
		}
	}
	return due, silent
}

func (m *Monitor) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.peers {
		s.responded()
	}
}

// stateOf returns the state of a peer, and creates it if needed. The caller must hold m.mu.
func (m *Monitor) stateOf(p Peer) *state {
	if m.peers == nil {
		m.peers = make(map[Peer]*state)
	}
	if m.peers[p] == nil {
		m.peers[p] = &state{watched: make(map[*Request]struct{})}
	}
	return m.peers[p]
}

// Responded records a response of a peer.
func (m *Monitor) Responded(p Peer) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.peers[p]; s != nil {
		s.responded()
	}
}

// Silent reports whether a peer is silent.
func (m *Monitor) Silent(p Peer) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[p] != nil && m.peers[p].silent()
}

// Suspect reports whether a peer is suspect, silent or lost.
func (m *Monitor) Suspect(p Peer) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.peers[p] != nil && m.peers[p].suspect()
}
