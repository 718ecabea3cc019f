package pauses

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
)

// Path is where a node serves its peers' exchanges.
const Path = "/internal/cluster/pauses"

const (
	exchangeInterval = time.Second
	// exchangeTimeout is the longest wait for a peer, and for the member list when the node starts.
	exchangeTimeout = time.Second
	readyInterval   = 10 * time.Millisecond
	maxMessageBytes = 1 << 20
)

// Peers is the node's cluster.
type Peers interface {
	Ready() error
	PeerIDs() []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// message is the request and the response of an exchange.
type message struct {
	Records records `json:"records"`
	// InFlight counts the responder's requests at each paused backend.
	InFlight map[string]int `json:"in_flight,omitempty"`
}

// report is the outcome of the latest exchange with a peer.
type report struct {
	inFlight map[string]int
	missing  bool
}

// Run keeps the peers and the store up to date until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	s.join(ctx)
	for {
		var tick <-chan time.Time
		if current := s.current(); len(current) > 0 {
			if slices.ContainsFunc(s.cfg.Pools.Members(), current.paused) {
				s.exchange(ctx)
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
	sent, ids := s.current(), s.cfg.Peers.PeerIDs()
	body, _ := json.Marshal(message{Records: sent}) // these types always encode
	reports := make([]report, len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		asking.Go(func() { reports[i] = s.ask(ctx, id, body) })
	}
	asking.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported, s.reports = sent, make(map[string]report, len(ids))
	for i, id := range ids {
		s.reports[id] = reports[i]
	}
}

func (s *Service) ask(ctx context.Context, id string, body []byte) report {
	var resp message
	data, err := s.cfg.Peers.Post(ctx, id, Path, body)
	if err != nil || json.Unmarshal(data, &resp) != nil {
		return report{missing: true}
	}
	s.merge(resp.Records)
	return report{inFlight: resp.InFlight}
}

// ServeHTTP responds to a peer's exchange.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req message
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessageBytes)).Decode(&req); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "invalid pauses: "+err.Error())
		return
	}
	s.merge(req.Records)
	resp := message{Records: s.current(), InFlight: make(map[string]int)}
	for _, b := range s.cfg.Pools.Members() {
		if resp.Records.paused(b) {
			resp.InFlight[b.key()] = b.InFlight
		}
	}
	httpjson.Write(w, http.StatusOK, resp)
}
