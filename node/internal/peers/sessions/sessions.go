// Package sessions keeps WebSocket sessions together with their transcripts, in a cluster and across regions.
//
// A handshake asks all members for the transcript (search.go), and goes to the one that has it (copies.go, route.go). A
// transcript that is not in use moves to its home, the member that ranks first for the session's ID among those that take transcripts
// (move.go). That one rule empties a node that stops, refills it when it returns, and discards outdated copies. Package
// transcriptmove describes a single move. A server's append takes the same way as a handshake (change.go).
//
// A session that no node has is started by one node at a time (start.go). Each node remembers which sessions the others
// have (directory.go), so that it can tell a new session from one whose node is dead. If a session has two transcripts
// all the same, as after a partition, its appended events are copied between them (split.go). A node that leaves
// merges its transcript with the receiver's (merge.go).
//
// With package transcriptcopy, a dead node's holder continues its transcripts (takeover.go). A session whose transcript
// is gone all the same starts again with a marker (lost.go).
//
// In Valkey, a region's members share their transcripts. Those never move, and only the regions with another
// Valkey are searched (regions.go), and the nodes that have yet to change to it (disks.go).
//
// # What clients see
//
//   - A node that stops logs "transcripts handed over". The field left counts those that it could not move, for lack of
//     time or of its peers' disk space.
//   - A node that starts on an empty disk or a backup responds with 503 for a moment, while the holder restores its
//     transcripts.
//   - A session without a copy waits three minutes for its dead node. A region that does not respond counts as such a
//     node, unless all regions use one Valkey. If all nodes restart in that time, they forget whose sessions are whose,
//     so appends to new sessions wait too, and a lost history gets no marker.
//   - If that node returns, the session has two transcripts. An export has the one that clients get, and after=EPOCH-0
//     selects the other. In a merge, the one that was written last stays, and first gets the other's appended messages.
//     A backend's messages are not copied.
//   - A new session waits for one round trip to the other regions, and for two at a session_path.
//   - The first host's transcript lists the other hosts of its name. After it has expired, another host counts again
//     only from its next socket or message. Once it has listed 16, the parameter host is always required.
//   - Draining a region does not move the transcripts in a Valkey of its own.
//
// While a cluster changes to Valkey, a stopping node first hands its transcripts to those that still use their disks.
// Most therefore move with the last node, and get 503 during its restart. Until then, a list names such nodes as
// unreachable, and a deletion gets 503. Transcripts that would not fit into Valkey stay on the disk until they are
// opened or their user's sessions are listed, which aquifer fleet reports.
package sessions

import (
	"context"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/transcriptcopy"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/websocket"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

// Config configures a Service.
type Config struct {
	NodeID, Region string
	// Store is nil if the members share their transcripts. Finder and Catalog read the transcripts in either case.
	Store   transcriptmove.Store
	Finder  transcriptmove.Finder
	Catalog transcript.Catalog
	// Enroll is valkeylog.Store.Enroll. It is set if Store is nil.
	Enroll func(ctx context.Context, region string) (map[string]time.Time, error)
	// OnDisks returns the other members and regions that have transcripts on a node's disk, and Migrating reports whether
	// this node does. They are set if Store is nil.
	OnDisks   func() (members, regions []string)
	Migrating func() bool
	// ApplyHere makes a change in this node's store.
	ApplyHere func(context.Context, websocket.Change) (websocket.Applied, error)
	// Members and Regions are Alone for a node that has none.
	Members Members
	Regions Regions
	// RestartTime is how long a handshake without a cursor waits for a session's home that has left the cluster.
	RestartTime time.Duration

	// Copies is nil unless the transcripts have copies at a holder.
	Copies *transcriptcopy.Copies
	// DiskID changes when the node loses its disk. It may be 0, and Records nil.
	DiskID  uint64
	Records store.KeyValues

	// Moves is false without a peer secret, because any client could then replace a transcript.
	Moves bool
	// Disk reports whether the node can record new sessions, and whether it also has room for the transcripts of others.
	Disk   func() (records, room bool)
	Logger *slog.Logger
}

// Service finds and moves transcripts. It is safe for concurrent use.
type Service struct {
	Config
	startedAt        time.Time
	members, regions *searcher
	// toMembers and toRegions announce this node's new transcripts.
	toMembers, toRegions *searcher
	directory            directory
	intents              intents
	reportedSplits       sync.Map // the set of keys that other nodes have reported as split
	merging              sync.Map // the set of keys whose transcripts this node may be about to drop
	copied               copyPositions
	recent               recentRoutes
	enrolled             atomic.Pointer[map[string]bool] // whether a region has used this store recently, if it ever has
	stopping             atomic.Bool
	// receiving has a unit for each call of whileReceiving, so that a node that is being emptied can wait for the last
	// ones.
	receiving *semaphore.Weighted
	moving    chan struct{}           // a one-slot semaphore that serializes the passes
	wasInUse  map[transcript.Key]bool // guarded by moving
	left      atomic.Int64            // the transcripts that a region's drain has yet to move; -1 before its first pass
	refused   atomic.Bool             // no node takes them
}

// New returns a Service. It starts nothing.
func New(c Config) *Service {
	s := &Service{
		Config: c, startedAt: time.Now(),
		moving: make(chan struct{}, 1), receiving: semaphore.NewWeighted(math.MaxInt64),
	}
	s.left.Store(-1)
	s.members = newSearcher(memberTimeout, s.memberIDs, s.askMember)
	s.regions = newSearcher(regionTimeout, s.regionIDs, s.askRegion)
	s.toMembers = newSearcher(memberTimeout, s.Members.PeerIDs, s.announceToMember)
	s.toRegions = newSearcher(regionTimeout, s.regionIDs, s.announceToRegion)
	s.intents.rank = 1 + rand.Uint64N(math.MaxInt64)
	return s
}

// whileReceiving calls store, which adds transcripts to this node.
func (s *Service) whileReceiving(ctx context.Context, store func() error) error {
	if err := s.receiving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.receiving.Release(1)
	return store()
}

// shared reports whether the members have one store.
func (s *Service) shared() bool { return s.Store == nil }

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
