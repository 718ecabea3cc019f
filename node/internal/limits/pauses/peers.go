package pauses

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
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
		if current := s.current(); len(current) > 0 {
			if slices.ContainsFunc(s.members(current), current.paused) {
				s.exchange(ctx)
				s.refreshRegions(ctx)
			}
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

// join gets the changes that the node has missed, and then lets the pools send.
func (s *Service) join(ctx context.Context) {
	if s.cfg.Peers == nil {
		return
	}
	if len(s.cfg.Pools.Members()) > 0 {
		ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
		defer cancel()
		for ctx.Err() == nil && s.cfg.Peers.Ready() != nil {
			ctxtime.Sleep(ctx, readyInterval)
		}
		s.exchange(ctx)
	}
	_ = s.applyRoutes(ctx) // Run tries again
	s.mu.Lock()
	defer s.mu.Unlock()
	s.joining = false
	s.apply()
}

// exchange sends the records to all peers, and merges theirs.
func (s *Service) exchange(ctx context.Context) {
	if s.cfg.Peers == nil {
		return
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
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported, s.reports, s.missing = sent, responses, missing
}

// ServeHTTP responds to a peer's exchange.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		s.merge(request.Records)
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
