package usage

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// PeerPath is the route of the exchange between nodes.
const PeerPath = "/internal/cluster/usage"

// exchangeTimeout ends the exchange with a peer that hangs. A long exchange keeps what it has merged, and the next one continues.
const exchangeTimeout = 5 * time.Second

// Syncer keeps a ledger equal to those of the other members. It contacts a member once when it first sees it, and then only after
// this node has counted something. It is safe for concurrent use.
type Syncer struct {
	exchange.Rounds[lastExchange]
	ledger *Ledger
	polls  bool // it makes an exchange in every round
}

// lastExchange describes the last complete exchange with a peer.
type lastExchange struct {
	day   Day    // when it began; 0 if there was none
	added uint64 // Ledger.added at that time
}

// NewSyncer returns a Syncer. It contacts nobody while the node has neither routes nor usage.
func NewSyncer(l *Ledger, peers exchange.Peers, hasRoutes func() bool) *Syncer {
	s := &Syncer{ledger: l}
	s.Rounds = exchange.Rounds[lastExchange]{Peers: peers, Update: s.update, Enabled: func() bool {
		_, empty := l.progress()
		return !empty || hasRoutes()
	}}
	return s
}

// NewRegionSyncer returns a Syncer for the other regions. It contacts them in every round, because their own exchanges reach only one
// node of this region. Rows thus also pass through a third region while two are cut off from each other.
func NewRegionSyncer(l *Ledger, regions exchange.Peers, hasRoutes func() bool) *Syncer {
	s := NewSyncer(l, regions, hasRoutes)
	s.polls = true
	return s
}

// update runs an exchange if the peer may lack something. The next round repeats a failed one.
func (s *Syncer) update(ctx context.Context, id string, last *lastExchange) {
	added, _ := s.ledger.progress()
	upToDate := last.day != 0 && last.added == added
	if upToDate && !s.polls {
		return
	}
	now := time.Now()
	from := max(last.day-1, s.ledger.firstKept(now)) // a call that ended just before midnight may be added after it
	if s.exchangeWith(ctx, id, from) == nil {
		*last = lastExchange{DayOf(now), added}
	}
}

// Refresh gets the peers' latest rows since from. It returns the peers that have not responded, sorted. s may be nil.
func (s *Syncer) Refresh(ctx context.Context, from Day) (missing []string) {
	if s == nil {
		return nil
	}
	_, missing = exchange.AskAll(s.Peers, func(id string) (struct{}, error) { return struct{}{}, s.exchangeWith(ctx, id, from) })
	return missing
}

func (s *Syncer) exchangeWith(ctx context.Context, id string, from Day) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	return s.ledger.exchange(ctx, from, time.Now(), func(request message) (message, error) {
		return exchange.Send(ctx, s.Peers, id, PeerPath, request)
	})
}

// ServeHTTP serves PeerPath.
func (s *Syncer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	exchange.Serve(w, r, func(request message) (message, error) { return s.ledger.respond(ctx, request, time.Now()) })
}

// progress returns the number of calls of Add, and whether the ledger has no usage at all.
func (l *Ledger) progress() (added uint64, empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.added, len(l.days) == 0
}
