package usage

import (
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
)

// PeerPath is the route of the exchange between members.
const PeerPath = "/internal/cluster/usage"

const (
	shareInterval = time.Second
	// exchangeTimeout ends the exchange with a peer that hangs. A long exchange keeps what it has merged, and the next one continues.
	exchangeTimeout = 5 * time.Second
	maxRequestBytes = 16 << 20
)

// Peers reaches the other members of the cluster.
type Peers interface {
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Post sends a signed request to a member and returns the body of its 200 response.
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// Syncer keeps a ledger equal to those of the other members. It contacts a member once when it first sees it, and then only after
// this node has counted something. It is safe for concurrent use.
type Syncer struct {
	ledger    *Ledger
	peers     Peers
	hasRoutes func() bool

	mu     sync.Mutex // guards states and their values
	states map[string]*peerState
}

// peerState describes the last complete exchange with a peer.
type peerState struct {
	day   Day    // when it began; 0 if there was none
	added uint64 // Ledger.added at that time
	busy  bool   // another exchange is running
}

// NewSyncer returns a Syncer. It contacts nobody while the node has neither routes nor usage.
func NewSyncer(l *Ledger, peers Peers, hasRoutes func() bool) *Syncer {
	return &Syncer{ledger: l, peers: peers, hasRoutes: hasRoutes, states: map[string]*peerState{}}
}

// Run shares this node's changes until ctx ends.
func (s *Syncer) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		s.share(ctx, &running)
		if !ctxtime.Sleep(ctx, shareInterval) {
			return nil
		}
	}
}

// Flush shares the last changes, after Run has returned.
func (s *Syncer) Flush(ctx context.Context) {
	var running sync.WaitGroup
	s.share(ctx, &running)
	running.Wait()
}

// share starts an exchange with each peer that may lack something. A failed one is repeated by the next call.
func (s *Syncer) share(ctx context.Context, running *sync.WaitGroup) {
	added, empty := s.ledger.progress()
	if empty && !s.hasRoutes() {
		return
	}
	ids, now := s.peers.PeerIDs(), time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.states, func(id string, _ *peerState) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if s.states[id] == nil {
			s.states[id] = new(peerState)
		}
		state := s.states[id]
		if upToDate := state.day != 0 && state.added == added; upToDate || state.busy {
			continue
		}
		state.busy = true
		from := max(state.day-1, firstKept(now)) // a call that ended just before midnight may be added after it
		running.Go(func() {
			err := s.exchange(ctx, id, from)
			s.mu.Lock()
			defer s.mu.Unlock()
			if state.busy = false; err == nil {
				state.day, state.added = DayOf(now), added
			}
		})
	}
}

// Refresh gets the peers' latest rows since from. It returns the peers that have not responded, sorted.
func (s *Syncer) Refresh(ctx context.Context, from Day) (missing []string) {
	ids := slices.Sorted(slices.Values(s.peers.PeerIDs()))
	errs := make([]error, len(ids))
	var running sync.WaitGroup
	for i, id := range ids {
		running.Go(func() { errs[i] = s.exchange(ctx, id, from) })
	}
	running.Wait()
	for i, id := range ids {
		if errs[i] != nil {
			missing = append(missing, id)
		}
	}
	return missing
}

func (s *Syncer) exchange(ctx context.Context, id string, from Day) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	return s.ledger.exchange(ctx, from, func(request message) (response message, _ error) {
		body, err := s.peers.Post(ctx, id, PeerPath, encode(request))
		if err == nil {
			err = cbor.Unmarshal(body, &response)
		}
		return response, err
	})
}

// ServeHTTP serves PeerPath.
func (s *Syncer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request message
	if err := cbor.NewDecoder(io.LimitReader(r.Body, maxRequestBytes)).Decode(&request); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the body must be a usage message: "+err.Error())
		return
	}
	response, err := s.ledger.respond(r.Context(), request, time.Now())
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, "usage cannot be read now: "+err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/cbor")
	_, _ = w.Write(encode(response)) // the peer repeats a failed exchange
}

// progress returns the number of calls of Add, and whether the ledger has no usage at all.
func (l *Ledger) progress() (added uint64, empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.added, len(l.days) == 0
}
