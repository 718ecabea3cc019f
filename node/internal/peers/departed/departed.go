// Package departed remembers the former members that may still have jobs on their disks, so that a node does not deny those jobs.
//
// Package cluster covers the departures that this process has seen. The earlier ones come from the node's store and from its peers.
// They affect only lookups by job ID or session ID, and neither ownership nor shared limits.
package departed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// Path is the route at which a node responds with its Report.
	Path     = "/internal/cluster/departed"
	storeKey = "departed"
	// ttl is the default time that a job may wait.
	ttl          = 24 * time.Hour
	saveInterval = 500 * time.Millisecond
	askTimeout   = time.Second
)

// Peers is the node's cluster.
type Peers interface {
	AwaitMembers(ctx context.Context)
	PeerIDs() []string
	Vanished() []string
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// Report lists the other members that a node has known.
type Report struct {
	Node    string            `json:"node"`
	Members map[string]member `json:"members"`
}

type member struct {
	LeftAt int64 `json:"left_at,omitempty"` // in Unix ms; 0 for a present member
	// Graceful means that the member has handed off its jobs. Otherwise it may have any job from before LeftAt.
	Graceful bool `json:"graceful,omitempty"`
}

// List holds the present and former members. It is safe for concurrent use.
type List struct {
	peers   Peers
	records store.KeyValues
	learned chan struct{} // closed once the peers have been asked

	mu     sync.Mutex // guards report
	report Report
}

// Load returns the list that the previous process has stored. records may be nil.
func Load(ctx context.Context, selfID string, peers Peers, records store.KeyValues) (*List, error) {
	l := &List{peers: peers, records: records, learned: make(chan struct{}), report: Report{selfID, make(map[string]member)}}
	if records == nil {
		return l, nil
	}
	pairs, err := records.ReadPairs(ctx, []byte(storeKey), []byte(storeKey+"\x00"), 1)
	for _, pair := range pairs {
		l.merge(pair.Value)
	}
	return l, err
}

// merge adds an encoded Report. The latest departure of a member counts.
func (l *List) merge(text []byte) {
	var other Report
	_ = json.Unmarshal(text, &other) // an unreadable report adds nothing
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, m := range other.Members {
		if id != l.report.Node && m.LeftAt >= l.report.Members[id].LeftAt {
			l.report.Members[id] = m
		}
	}
}

// Run asks the peers for their lists, and then keeps this one up to date until ctx ends.
func (l *List) Run(ctx context.Context) error {
	l.peers.AwaitMembers(ctx)
	l.learn(ctx)
	var saved []byte
	var before []string
	for range ctxtime.Rounds(ctx, saveInterval) {
		before = l.update(before)
		text, _ := json.Marshal(l.snapshot()) // every field can be encoded
		changed := l.records != nil && !bytes.Equal(text, saved)
		if changed && l.records.WritePairs(ctx, []store.Pair{{Key: []byte(storeKey), Value: text}}) == nil {
			saved = text
		}
	}
	return nil
}

func (l *List) learn(ctx context.Context) {
	defer close(l.learned)
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, id := range l.peers.PeerIDs() {
		asking.Go(func() {
			if text, err := l.peers.Post(ctx, id, Path, nil); err == nil {
				l.merge(text)
			}
		})
	}
	asking.Wait()
}

// update records the present members and returns them. before is its previous result. A departure that it has not seen counts as a crash.
func (l *List) update(before []string) []string {
	present, vanished, now := l.peers.PeerIDs(), l.peers.Vanished(), time.Now().UnixMilli()
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, m := range l.report.Members {
		if m.LeftAt == 0 {
			l.report.Members[id] = member{LeftAt: now, Graceful: slices.Contains(before, id) && !slices.Contains(vanished, id)}
		} else if now-m.LeftAt > ttl.Milliseconds() {
			delete(l.report.Members, id)
		}
	}
	for _, id := range present {
		l.report.Members[id] = member{}
	}
	return present
}

func (l *List) snapshot() Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Report{l.report.Node, maps.Clone(l.report.Members)}
}

// ServeHTTP serves Path.
func (l *List) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	httpjson.Write(w, http.StatusOK, l.snapshot())
}

// ExpectsPeers reports whether the list has a member that has not left gracefully.
func (l *List) ExpectsPeers() bool {
	return len(l.Holders()) > 0
}

// Holders returns the present and former members that have not handed off their jobs.
func (l *List) Holders() []string {
	members := l.snapshot().Members
	maps.DeleteFunc(members, func(_ string, m member) bool { return m.Graceful })
	return slices.Collect(maps.Keys(members))
}

// Departures returns when the former members have left.
func (l *List) Departures() map[string]time.Time {
	present, left := l.peers.PeerIDs(), make(map[string]time.Time)
	for id, m := range l.snapshot().Members {
		if !slices.Contains(present, id) {
			left[id] = time.UnixMilli(cmp.Or(m.LeftAt, time.Now().UnixMilli()))
		}
	}
	return left
}

// CheckAbsent returns a fault if a former member may have a job that no present member has.
func (l *List) CheckAbsent(ctx context.Context, id job.ID) error {
	select {
	case <-l.learned:
	case <-ctx.Done():
	}
	present := l.peers.PeerIDs()
	for node, m := range l.snapshot().Members {
		mayHaveAdopted := !m.Graceful && (m.LeftAt == 0 || id.Time().UnixMilli() < m.LeftAt)
		mayBeCutOff := !m.Graceful && len(present) == 0 && id.NodeTag() != job.TagOf(l.report.Node) // from members that it has never seen
		if !slices.Contains(present, node) && (mayHaveAdopted || mayBeCutOff || job.TagOf(node) == id.NodeTag()) {
			return &fault.Error{Kind: fault.Unavailable, Detail: "node " + node + " may have job " + id.String() + ", and is away", RetryAfter: time.Second}
		}
	}
	return nil
}
