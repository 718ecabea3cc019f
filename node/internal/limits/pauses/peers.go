package pauses

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// Path is where a node serves its peers' exchanges.
const Path = "/internal/cluster/pauses"

const (
	exchangeInterval = time.Second
	// exchangeTimeout is the longest wait for a peer, and for the member list when the node starts.
	exchangeTimeout = time.Second
	readyInterval   = 10 * time.Millisecond
)

// Peers is the node's cluster.
type Peers interface {
	exchange.Peers
	Ready() error
}

// message is the request and the response of an exchange.
type message struct {
	Records records `cbor:"1,keyasint"`
	// InFlight counts the responder's requests at each paused backend.
	InFlight map[string]int `cbor:"2,keyasint,omitempty"`
}

// Run keeps the peers and the store up to date until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.join(ctx)
	for {
		var tick <-chan time.Time
		current := s.current()
		paused := current.pauseAnyHost() || slices.ContainsFunc(s.cfg.Pools.Members(), current.paused)
		s.release(ctx, (paused || s.uninformed.Load()) && s.exchange(ctx))
		if paused {
			s.refreshRegions(ctx)
		}
		if len(current) > 0 || s.uninformed.Load() {
			_ = s.save(ctx, exchangeInterval) // the next round tries again
			tick = time.After(exchangeInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.changed:
		case <-tick:
		}
	}
}

// exchange sends the records to all peers, and merges theirs. It reports whether there was a peer to ask.
func (s *Service) exchange(ctx context.Context) (asked bool) {
	if s.cfg.Peers == nil || ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	sent := s.current()
	responses, missing := exchange.AskAll(s.cfg.Peers, func(id string) (message, error) {
		response, err := exchange.Send(ctx, s.cfg.Peers, id, Path, message{Records: sent})
		if err == nil {
			s.merge(response.Records)
		}
		return response, err
	})
	maySend := s.unconfirmed(missing) // a static list keeps a forgotten member, which must not fail every drain of a backend
	missing = slices.DeleteFunc(missing, func(id string) bool { return !slices.Contains(maySend, id) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported, s.reports, s.missing = sent, responses, missing
	return len(responses)+len(missing) > 0
}

// unconfirmed returns the nodes that may send without a change: the silent ones that are not dead, and those that are away.
func (s *Service) unconfirmed(missing []string) []string {
	if s.cfg.MaySend == nil {
		return missing
	}
	return slices.Compact(slices.Sorted(slices.Values(s.cfg.MaySend(missing))))
}

// ServeHTTP responds to a peer's exchange.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		if s.merge(request.Records); s.uninformed.Load() {
			chans.Notify(s.changed)
		}
		if err := s.applyRoutes(r.Context()); err != nil {
			return message{}, err
		}
		response := message{Records: s.current(), InFlight: make(map[string]int)}
		for _, b := range s.members(response.Records) {
			if response.Records.paused(b) {
				response.InFlight[b.key()] = b.InFlight
			}
		}
		return response, nil
	})
}
