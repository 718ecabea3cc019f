// Package sessions keeps WebSocket sessions together with their Pebble transcripts, in a cluster and across regions.
//
// A handshake asks all members for the transcript (search.go), and goes to the one that has it (copies.go, route.go). A
// transcript that is not in use moves to its home, the member that ranks first for the session's ID among those that take transcripts
// (move.go). That one rule empties a node that stops, refills it when it returns, and discards outdated copies. Package
// transcriptmove describes a single move.
package sessions

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Config configures a Service.
type Config struct {
	NodeID string
	Store  transcriptmove.Store
	// Members and Regions are Alone for a node that has none.
	Members Members
	Regions Regions
	// RestartTime is how long a handshake without a cursor waits for a session's home that has left the cluster.
	RestartTime time.Duration

	// Moves is false without a peer secret, because any client could then replace a transcript.
	Moves bool
	// Disk reports whether the node can record new sessions, and whether it also has room for the transcripts of others.
	Disk   func() (records, room bool)
	Logger *slog.Logger
}

// Service finds and moves transcripts. It is safe for concurrent use.
type Service struct {
	Config
	members, regions *searcher
	stopping         atomic.Bool
	// receiving is held for reading while parts are stored, so that a node that is being emptied can wait for the last ones.
	receiving sync.RWMutex
	moving    chan struct{}           // a one-slot semaphore that serializes the passes
	wasInUse  map[transcript.Key]bool // guarded by moving
	left      atomic.Int64            // the transcripts that a region's drain has yet to move; -1 before its first pass
	refused   atomic.Bool             // no node takes them
}

// New returns a Service, which contacts other nodes only for a handshake or a transcript.
func New(c Config) *Service {
	s := &Service{Config: c, moving: make(chan struct{}, 1)}
	s.left.Store(-1)
	s.members = newSearcher(memberTimeout, s.memberIDs, s.askMember)
	s.regions = newSearcher(regionTimeout, s.Regions.PeerIDs, s.askRegion)
	return s
}

// memberIDs includes this node.
func (s *Service) memberIDs() []string { return append(s.Members.PeerIDs(), s.NodeID) }

func (s *Service) leaving() bool { return s.stopping.Load() || s.Regions.DrainedTo() != "" }

// homeAmong returns the node that ranks first for a session, as in cluster.Owners.Home, or "" if there is none.
func (s *Service) homeAmong(ids []string, session string) string {
	if len(ids) == 0 {
		return ""
	}
	roster := s.Members.Members()
	candidates := make([]cluster.Member, len(ids))
	for i, id := range ids {
		if len(roster) > 0 { // a node that is not listed gets the weight of the first that is
			candidates[i] = roster[max(0, slices.IndexFunc(roster, func(m cluster.Member) bool { return m.ID == id }))]
		}
		candidates[i].ID, candidates[i].State = id, cluster.Active
	}
	return cluster.Rank(candidates, session)[0].ID
}
