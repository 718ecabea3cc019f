package owners

import (
	"context"
	"crypto/rand"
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

// A node sends its new records to each peer every second, and all its records to a process that it has not seen before. A record thus
// outlasts its node. A node that lacks a record asks its peers, because a client may use an ID at once.

// PeerPath is the route of those messages.
const PeerPath = "/cluster/object-owners"

const (
	shareInterval = time.Second
	shareTimeout  = 10 * time.Second
	askTimeout    = 2 * time.Second
	// maxUnsent bounds the memory for a peer that is down. Beyond it, the peer gets all records again.
	maxUnsent       = 16 * pageSize
	maxMessageBytes = 1 << 20
)

// Peers reaches the other members of the cluster.
type Peers interface {
	// PeerIDs returns the IDs of the other members.
	PeerIDs() []string
	// Post sends a signed request to a member and returns the body of its 200 response.
	Post(ctx context.Context, id, path string, body []byte) ([]byte, error)
}

// message is a request or a response. A response has the records that the request has wanted.
type message struct {
	Records Records `cbor:"1,keyasint,omitempty"`
	Wanted  []Key   `cbor:"2,keyasint,omitempty"`
	Process string  `cbor:"3,keyasint,omitempty"` // the responder's
}

// peer is what a member may lack.
type peer struct {
	process string // the one that has got the records so far, or "" to start again
	from    []byte // the next stored record to send, or nil
	unsent  Records
	busy    bool
}

func (p *peer) add(object Key, r Record) {
	if len(p.unsent) >= maxUnsent {
		p.process, p.unsent = "", Records{}
	}
	p.unsent[object] = r
}

// Syncer shares a Table with the other members. It is safe for concurrent use.
type Syncer struct {
	table   *Table
	peers   Peers
	enabled func() bool
	process string
}

// NewSyncer returns a Syncer, which sends records only while enabled returns true.
func NewSyncer(t *Table, peers Peers, enabled func() bool) *Syncer {
	return &Syncer{table: t, peers: peers, enabled: enabled, process: rand.Text()}
}

// Run shares records until ctx ends.
func (s *Syncer) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for ctxtime.Sleep(ctx, shareInterval) {
		s.share(ctx, &running)
	}
	return nil
}

// Flush shares the last records, after Run has returned.
func (s *Syncer) Flush(ctx context.Context) {
	var running sync.WaitGroup
	s.share(ctx, &running)
	running.Wait()
}

func (s *Syncer) share(ctx context.Context, running *sync.WaitGroup) {
	if !s.enabled() {
		return
	}
	t, ids := s.table, s.peers.PeerIDs()
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.peers, func(id string, _ *peer) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if t.peers[id] == nil {
			t.peers[id] = &peer{unsent: Records{}}
		}
		if p := t.peers[id]; !p.busy {
			p.busy = true
			running.Go(func() {
				for more := true; more; {
					more = s.sendPage(ctx, id, p)
				}
				t.mu.Lock()
				defer t.mu.Unlock()
				p.busy = false
			})
		}
	}
}

// sendPage sends one message, and reports whether another should follow at once. An empty one detects a new process, whose disk may
// be empty. The next share repeats a message that fails.
func (s *Syncer) sendPage(ctx context.Context, id string, p *peer) (more bool) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	t, records := s.table, Records{}
	var next []byte
	var err error
	if p.from != nil { // only this goroutine uses it
		if records, next, err = t.read(ctx, p.from, pageSize/2); err != nil {
			return false
		}
	}
	t.mu.Lock()
	for k, r := range p.unsent {
		if len(records) == pageSize {
			break
		}
		records[k] = r
	}
	t.mu.Unlock()
	response, err := s.post(ctx, id, message{Records: records})
	if err != nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(p.unsent, func(k Key, r Record) bool { return records[k] == r })
	if p.from = next; p.process != response.Process {
		p.process, p.from = response.Process, firstKey()
		maps.Copy(p.unsent, t.unsaved)
	}
	return p.from != nil || len(records) == pageSize
}

// Ask returns the records that the reachable peers have of some objects.
func (s *Syncer) Ask(ctx context.Context, objects []Key) Records {
	var running sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var mu sync.Mutex // guards found
	found := Records{}
	for _, id := range s.peers.PeerIDs() {
		running.Go(func() {
			for wanted := range slices.Chunk(objects, pageSize) {
				response, _ := s.post(ctx, id, message{Wanted: wanted}) // the other peers have copies
				mu.Lock()
				maps.DeleteFunc(response.Records, func(k Key, r Record) bool { return r.At < found[k].At })
				if maps.Copy(found, response.Records); len(found) == len(objects) {
					cancel()
				}
				mu.Unlock()
			}
		})
	}
	running.Wait()
	return found
}

func (s *Syncer) post(ctx context.Context, id string, request message) (response message, _ error) {
	body, err := cbor.Marshal(request)
	if err == nil {
		body, err = s.peers.Post(ctx, id, PeerPath, body)
	}
	if err == nil {
		err = cbor.Unmarshal(body, &response)
	}
	return response, err
}

// ServeHTTP serves PeerPath.
func (s *Syncer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request message
	if err := cbor.NewDecoder(io.LimitReader(r.Body, maxMessageBytes)).Decode(&request); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the body must be a message about owners: "+err.Error())
		return
	}
	found, err := s.table.Get(r.Context(), request.Wanted...)
	if err == nil {
		err = s.table.merge(r.Context(), request.Records)
	}
	if err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, "the store has failed: "+err.Error())
		return
	}
	w.Header().Set("Content-Type", "application/cbor")
	_ = cbor.NewEncoder(w).Encode(message{Records: found, Process: s.process}) // the peer repeats a failed message
}
