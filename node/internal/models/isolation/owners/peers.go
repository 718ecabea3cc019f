package owners

import (
	"context"
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// A node sends its new records to each peer every second, so that a record outlasts its node. A node that lacks a record asks its
// peers, because a client may use an ID at once.
//
// From time to time a node also sends a checkpoint: a record that says when the peer had all of the sender's records. A process that
// the sender has not seen before gets only the records since its checkpoint. The peer stores it with the other records, so an empty
// disk has none, and a restored backup has an older one.

// PeerPath is the route of those messages.
const PeerPath = "/internal/cluster/object-owners"

const (
	shareTimeout = 10 * time.Second
	askTimeout   = 2 * time.Second
	// maxUnsent bounds the memory for a peer that is down. Beyond it, the peer gets the records from the store.
	maxUnsent = 16 * pageSize

	checkpointInterval = 5 * time.Minute
	// checkpointLife removes the checkpoints of retired nodes.
	checkpointLife = 31 * 24 * time.Hour
	// checkpointMargin covers clock skew, and records that were on their way from a third node.
	checkpointMargin = 10 * time.Minute
)

// checkpointUser is the Record.User of a checkpoint.
var checkpointUser = Key([]byte("(the checkpoint)"))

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

	since        int64 // the peer has all records with a lower Record.At
	checkpointAt time.Time
}

// skips reports whether the peer needs no copy of a stored record.
func (p *peer) skips(_ Key, r Record) bool { return r.At < p.since || r.User == checkpointUser }

func (p *peer) add(object Key, r Record) {
	if p.unsent == nil || len(p.unsent) >= maxUnsent {
		p.process, p.unsent = "", Records{}
	}
	p.unsent[object] = r
}

// Syncer shares a Table with the other members. It is safe for concurrent use.
type Syncer struct {
	exchange.Rounds[peer]
	table   *Table
	copies  Copies
	storeID string
	process string
}

// NewSyncer returns a Syncer, which sends records only while enabled returns true. Call it before t is used. Either peers or
// copies may be nil. storeID identifies the store of t, because a node may return on another disk with other records.
func NewSyncer(t *Table, storeID string, peers exchange.Peers, copies Copies, enabled func() bool) *Syncer {
	s := &Syncer{table: t, copies: copies, storeID: storeID, process: rand.Text()}
	if copies != nil {
		peers = withCopies{peers}
	}
	s.Rounds = exchange.Rounds[peer]{Peers: peers, Enabled: enabled, Update: s.update}
	t.peers = s.States
	return s
}

func (s *Syncer) update(ctx context.Context, id string, p *peer) {
	began := time.Now()
	var err error
	for more := true; more; {
		more, err = s.sendPage(ctx, id, p)
	}
	if err != nil || began.Sub(p.checkpointAt) < checkpointInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	p.checkpointAt = began // a lost checkpoint only makes the next catch-up longer
	checkpoint := Record{User: checkpointUser, At: began.UnixNano(), Expires: began.Add(checkpointLife).Unix()}
	_, _ = s.send(ctx, id, message{Records: Records{s.checkpointKey(id): checkpoint}})
}

func (s *Syncer) checkpointKey(peerID string) Key { return KeyOf("checkpoint", s.storeID, peerID) }

// sendPage sends one message, and reports whether another should follow at once. An empty one detects a new process, whose disk may
// be empty. The next round repeats a message that fails.
func (s *Syncer) sendPage(ctx context.Context, id string, p *peer) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	t, records := s.table, Records{}
	var next []byte
	if p.from != nil { // only this goroutine uses it
		if records, next, err = t.read(ctx, p.from, pageSize/2); err != nil {
			return false, err
		}
		maps.DeleteFunc(records, p.skips)
	}
	t.mu.Lock()
	for k, r := range p.unsent {
		if len(records) == pageSize {
			break
		}
		records[k] = r
	}
	process := p.process
	t.mu.Unlock()
	response, err := s.send(ctx, id, message{Records: records})
	if err != nil {
		return false, err
	}
	if response.Process != process {
		return s.startAgain(ctx, id, p)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(p.unsent, func(k Key, r Record) bool { return records[k] == r })
	p.from = next
	return p.from != nil || len(records) == pageSize || p.process != process, nil
}

// startAgain makes the next pages bring a peer up to date from its checkpoint. It returns the results of sendPage.
func (s *Syncer) startAgain(ctx context.Context, id string, p *peer) (more bool, _ error) {
	key := s.checkpointKey(id)
	response, err := s.send(ctx, id, message{Wanted: []Key{key}})
	if err != nil {
		return false, err
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	p.process, p.from, p.since = response.Process, firstKey(), response.Records[key].At-checkpointMargin.Nanoseconds()
	p.unsent = maps.Clone(s.table.unsaved) // the pages have all other records
	maps.DeleteFunc(p.unsent, p.skips)
	return true, nil
}

// Ask returns the records that the reachable peers have of some objects.
func (s *Syncer) Ask(ctx context.Context, objects []Key) Records {
	var running sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var mu sync.Mutex // guards found
	found := Records{}
	for _, id := range s.Peers.PeerIDs() {
		running.Go(func() {
			for wanted := range slices.Chunk(objects, pageSize) {
				response, _ := s.send(ctx, id, message{Wanted: wanted}) // the other peers have copies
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

// ServeHTTP serves PeerPath.
func (s *Syncer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx := r.Context()
	exchange.Serve(w, r, func(request message) (message, error) {
		found, err := s.table.Get(ctx, request.Wanted...)
		if err == nil {
			err = s.table.merge(ctx, request.Records)
		}
		return message{Records: found, Process: s.process}, err
	})
}
