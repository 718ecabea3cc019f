package rebalance

import (
	"slices"
	"sync"
	"time"
)

const (
	// stableFor is how long the members must not have changed before work moves.
	stableFor = 30 * time.Second
	// A member flaps if it gets work and leaves within flapTime of its return. It must then stay twice as long before it gets more.
	flapTime = 5 * time.Minute
)

// stability tracks how long the other members have been serving. It is safe for concurrent use.
type stability struct {
	mu        sync.Mutex // guards the fields below
	peers     map[string]*peer
	changedAt time.Time
	version   int // counts the times that a peer has left or may get work again
}

type peer struct {
	present, trusted, gotWork bool
	since                     time.Time     // when present last changed
	probation                 time.Duration // from its return until it is trusted
}

// observe records the peers that serve now.
func (s *stability) observe(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers == nil {
		s.peers = make(map[string]*peer)
	}
	for _, id := range ids {
		if s.peers[id] == nil {
			s.peers[id] = new(peer)
		}
	}
	for id, p := range s.peers {
		switch present, age := slices.Contains(ids, id), time.Since(p.since); {
		case present != p.present:
			if p.present && age >= flapTime {
				p.probation = 0
			} else if p.gotWork {
				p.probation = 2 * age
			}
			*p = peer{present: present, since: time.Now(), probation: p.probation}
			s.changedAt, s.version = time.Now(), s.version+1
		case present && !p.trusted && age >= p.probation:
			p.trusted, s.version = true, s.version+1
		case !present && age > 2*flapTime:
			delete(s.peers, id)
		}
	}
}

// unchangedFor reports whether the node has had the same peers for d.
func (s *stability) unchangedFor(d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.changedAt.IsZero() && time.Since(s.changedAt) >= d
}

// ready reports whether any peer may get work. The version changes with those peers.
func (s *stability) ready() (version int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.peers {
		ok = ok || p.trusted
	}
	return s.version, ok && time.Since(s.changedAt) >= stableFor
}

// mayGetWork is ready for one peer.
func (s *stability) mayGetWork(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers[id] != nil && s.peers[id].trusted && time.Since(s.changedAt) >= stableFor
}

func (s *stability) markGotWork(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.peers[id]; p != nil && p.present {
		p.gotWork = true
	}
}
