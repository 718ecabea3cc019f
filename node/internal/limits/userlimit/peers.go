package userlimit

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// One node starts all calls of a user, but a restart moves that role while calls still run. Members therefore exchange their running
// calls when they first meet, every second while they have any, and before they drain.

// PeerPath is the route of that exchange.
const PeerPath = "/internal/cluster/user-loads"

const (
	exchangeTimeout = 500 * time.Millisecond
	// reportTTL frees the slots of a member that has crashed.
	reportTTL = 3 * time.Second
	// joinTime is how long after its start a node may still discover members that have been running.
	joinTime = 10 * time.Second
)

// Load is what running calls take of their user's limits.
type Load struct {
	Running  int   `cbor:"1,keyasint,omitempty"`
	Reserved int64 `cbor:"2,keyasint,omitempty"` // the tokens that they may use
}

// Plus returns the sum of two loads.
func (l Load) Plus(other Load) Load {
	return Load{l.Running + other.Running, l.Reserved + other.Reserved}
}

// unknownLoad reaches every limit.
var unknownLoad = Load{Running: 1 << 30, Reserved: 1 << 60}

// report is a request or a response of an exchange.
type report struct {
	From  string       `cbor:"1,keyasint"`
	Loads map[Key]Load `cbor:"2,keyasint,omitempty"`

	received time.Time
	ofRegion bool
}

// Syncer follows the loads of users on the other members. It is safe for concurrent use.
type Syncer struct {
	exchange.Rounds[lastExchange]
	selfID string
	local  func() map[Key]Load

	mu      sync.Mutex          // guards the fields below
	reports map[string][]report // by member or region, oldest first
	tried   map[string]bool     // the members with which an exchange has ended; nil after joinTime
}

type lastExchange struct {
	idle bool // the member has got a report without calls
}

// NewSyncer returns a Syncer, which starts exchanges only while enabled returns true. local returns the loads on this node.
func NewSyncer(selfID string, peers exchange.Peers, local func() map[Key]Load, enabled func() bool) *Syncer {
	s := &Syncer{selfID: selfID, local: local, reports: map[string][]report{}, tried: map[string]bool{}}
	s.Rounds = exchange.Rounds[lastExchange]{Peers: peers, Enabled: enabled, Update: s.update}
	return s
}

// Run makes the exchanges until ctx ends.
func (s *Syncer) Run(ctx context.Context) error {
	joined := time.AfterFunc(joinTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.tried = nil
	})
	defer joined.Stop()
	return s.Rounds.Run(ctx)
}

func (s *Syncer) update(ctx context.Context, id string, last *lastExchange) {
	loads := s.local()
	if last.idle && len(loads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	response, err := exchange.Send(ctx, s.Peers, id, PeerPath, report{From: s.selfID, Loads: loads})
	if err == nil {
		s.record(response, time.Now())
	}
	last.idle = len(loads) == 0 // after an error, the earlier reports expire
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tried != nil {
		s.tried[id] = true
	}
}

// ServeHTTP serves PeerPath.
func (s *Syncer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request report) (report, error) {
		s.record(request, time.Now())
		return report{From: s.selfID, Loads: s.local()}, nil
	})
}

func (s *Syncer) record(r report, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(now)
	r.received = now
	s.reports[r.From] = append(s.reports[r.From], r)
}

// expire drops old reports. The caller holds s.mu.
func (s *Syncer) expire(now time.Time) {
	for id, reports := range s.reports {
		s.reports[id] = slices.DeleteFunc(reports, func(r report) bool { return now.Sub(r.received) >= reportTTL })
		if len(s.reports[id]) == 0 {
			delete(s.reports, id)
		}
	}
}

// Elsewhere returns the load of a user on the other members and regions. A reservation lasts until its report expires, because the
// call's usage arrives separately. s may be nil.
func (s *Syncer) Elsewhere(k Key, now time.Time) (sum Load) {
	if s == nil {
		return sum
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tried != nil && slices.ContainsFunc(s.Peers.PeerIDs(), func(id string) bool { return !s.tried[id] }) {
		return unknownLoad
	}
	s.expire(now)
	for _, reports := range s.reports {
		var load Load
		for _, r := range reports {
			load = Load{r.Loads[k].Running, max(load.Reserved, r.Loads[k].Reserved)}
		}
		sum = sum.Plus(load)
	}
	return sum
}
