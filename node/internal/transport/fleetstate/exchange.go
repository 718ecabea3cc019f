package fleetstate

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// Path is where a node serves the exchanges of members and of other regions.
const Path = "/internal/state"

const (
	// requestTimeout is the longest wait for one response of a member.
	requestTimeout = time.Second
	// regionTimeout is the same for a region, which may first exchange with its own members.
	regionTimeout = 2500 * time.Millisecond
	// confirmTimeout limits a whole exchange with a member while an operator waits.
	confirmTimeout = 3 * time.Second
	// idleInterval is how often two nodes compare their vectors while neither has a change.
	idleInterval = 10 * time.Second
	// maxMessageBytes limits the records of a message to a part of what a response may have.
	maxMessageBytes = 256 << 10
	// recordOverhead is the most that CBOR and the numbers add to a record's texts.
	recordOverhead = 64
	// maxRefusals ends an exchange with a region whose requests keep reaching nodes with different vectors.
	maxRefusals = 8
)

var (
	errUnsteady = errors.New("its nodes have not taken the records")
	errSilent   = errors.New("it does not respond to its region")
)

// vector has the highest number that a node has seen of each log.
type vector map[uint64]uint64

// covers reports whether v has seen all that other has.
func (v vector) covers(other vector) bool {
	for id, number := range other {
		if v[id] < number {
			return false
		}
	}
	return true
}

// raise makes v cover other, and reports whether that has changed it.
func (v vector) raise(other vector) bool {
	changes := !v.covers(other)
	for id, number := range other {
		v[id] = max(v[id], number)
	}
	return changes
}

// segment has the versions of one log that follow the number After.
type segment struct {
	After   uint64   `cbor:"1,keyasint"`
	Records []Record `cbor:"2,keyasint"`
}

// message is the request and the response at Path.
type message struct {
	From NodeName `cbor:"1,keyasint"`
	// Scope is Region between members, and Fleet between regions, which share only the records of that scope.
	Scope    fanout.Scope `cbor:"2,keyasint"`
	Vector   vector       `cbor:"3,keyasint"`
	Segments []segment    `cbor:"4,keyasint,omitempty"`
	// PassOn asks a node of another region to bring its members up to date, once it has seen these versions.
	PassOn vector `cbor:"5,keyasint,omitempty"`

	// Only a response has the fields below.

	// More means that the responder has further versions which the sender lacks.
	More bool `cbor:"6,keyasint,omitempty"`
	// Missing names the members that PassOn has not reached.
	Missing []string `cbor:"7,keyasint,omitempty"`
	// Uninformed means that the responder has just started too.
	Uninformed bool    `cbor:"8,keyasint,omitempty"`
	Now        int64   `cbor:"9,keyasint,omitempty"`
	Clocks     []clock `cbor:"10,keyasint,omitempty"`
}

// peer is a member, or any node of another region.
type peer struct {
	via   exchange.Peers
	id    string
	scope fanout.Scope // see message.Scope
}

func (t *Table) member(id string) peer { return peer{t.cfg.Members, id, fanout.Region} }

func (t *Table) region(name string) peer { return peer{t.cfg.Regions, name, fanout.Fleet} }

// travels reports whether a log is part of the exchanges of a scope.
func (log *writerLog) travels(scope fanout.Scope) bool {
	return log.scope == fanout.Fleet || log.scope == scope
}

// messageFor returns the node's vector, and the first of the versions that a peer with a vector lacks. A nil vector is
// unknown, and gets none.
func (t *Table) messageFor(scope fanout.Scope, theirs vector) message {
	t.mu.RLock()
	defer t.mu.RUnlock()
	m := message{From: t.cfg.Self, Scope: scope, Vector: make(vector)}
	now, size := t.now(), 0
	for id, log := range t.logs {
		if !log.travels(scope) || log.seen == 0 {
			continue
		}
		m.Vector[id] = log.seen
		if theirs == nil {
			continue
		}
		s := segment{After: theirs[id]}
		for _, r := range log.after(s.After) {
			if !t.isLive(r, now) {
				continue
			}
			if size >= maxMessageBytes {
				m.More = true
				break
			}
			s.Records = append(s.Records, *r)
			size += len(r.Kind) + len(r.Key) + len(r.Value) + recordOverhead
		}
		if len(s.Records) > 0 {
			m.Segments = append(m.Segments, s)
		}
	}
	return m
}

func (log *writerLog) after(number uint64) []*Record {
	first := sort.Search(len(log.versions), func(i int) bool { return log.versions[i].Writer.Number > number })
	return log.versions[first:]
}

// lastLive returns the vector that a peer needs in order to lack none of the node's records.
func (t *Table) lastLive(scope fanout.Scope) vector {
	t.mu.RLock()
	defer t.mu.RUnlock()
	last, now := make(vector), t.now()
	for id, log := range t.logs {
		if !log.travels(scope) {
			continue
		}
		for _, r := range slices.Backward(log.versions) {
			if t.isLive(r, now) {
				last[id] = r.Writer.Number
				break
			}
		}
	}
	return last
}

// receive applies a peer's segments. It drops one that would leave a gap, which was meant for another node of this
// region, or for this node's previous process.
func (t *Table) receive(segments []segment) {
	t.change(func() (changed []Record) {
		for _, s := range segments {
			for _, r := range s.Records {
				if seen := t.logOf(r).seen; s.After <= seen && seen < r.Writer.Number {
					changed = t.apply(changed, r)
				}
			}
		}
		return changed
	})
}

// ServeHTTP serves Path.
func (t *Table) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		if len(request.Segments) > 0 {
			t.receive(request.Segments)
			_ = t.save(r.Context(), requestTimeout/2) // the change is in effect, and its writer has stored it
		}
		response := t.messageFor(request.Scope, request.Vector)
		if len(request.PassOn) > 0 && response.Vector.covers(request.PassOn) && t.cfg.Members != nil {
			_, response.Missing = t.exchangeWithAll(r.Context(), t.cfg.Members, t.member)
		}
		response.Uninformed = t.catchUp.uninformed.Load()
		response.Now, response.Clocks = t.now().UnixMilli(), t.clocks.all(t.now())
		return response, nil
	})
}

// exchange sends requests to a peer until it has the versions that the node had at the start, and the node has the
// peer's. It returns the last response. The first request has no records, because the peer often has them from a third
// node.
func (t *Table) exchange(ctx context.Context, p peer, passOn bool) (message, error) {
	var theirs vector
	goal, furthest := t.lastLive(p.scope), make(vector)
	for refusals := 0; refusals < maxRefusals; {
		request := t.messageFor(p.scope, theirs)
		if passOn {
			request.PassOn = goal
		}
		response, err := t.send(ctx, p, request)
		if err != nil {
			return response, err
		}
		t.receive(response.Segments)
		advanced := furthest.raise(response.Vector)
		theirs = response.Vector
		if theirs.covers(goal) && !response.More {
			t.catchUp.reached(!response.Uninformed)
			return response, nil
		}
		if !advanced && len(response.Segments) == 0 {
			refusals++
			goal = t.lastLive(p.scope) // a version may have been replaced meanwhile
		}
	}
	return message{}, errUnsteady
}

func (t *Table) send(ctx context.Context, p peer, request message) (message, error) {
	timeout := requestTimeout
	if p.scope == fanout.Fleet {
		timeout = regionTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	sentAt := t.now()
	response, err := exchange.Send(ctx, p.via, p.id, Path, request)
	if err == nil {
		t.measureClocks(response, sentAt)
	}
	return response, err
}

// Exchange returns once this node and one peer have each other's records. scope is Region for a member, and Fleet for a
// node of another region.
func (t *Table) Exchange(ctx context.Context, via exchange.Peers, id string, scope fanout.Scope) error {
	_, err := t.exchange(ctx, peer{via, id, scope}, false)
	return err
}

// exchangeWithAll exchanges with all members or all regions at once. It returns their responses, and the others.
func (t *Table) exchangeWithAll(
	ctx context.Context, peers exchange.Peers, peerOf func(id string) peer,
) (responses map[string]message, failed []string) {
	return exchange.AskAll(peers, func(id string) (message, error) { return t.exchange(ctx, peerOf(id), false) })
}

// Confirmed stores the changes so far, and sends them to the nodes in a scope. It returns the members and regions that
// may lack them, as far as the census of peers knows of those. The error is that of Save.
func (t *Table) Confirmed(ctx context.Context, scope fanout.Scope, peers *fanout.Peers) ([]fanout.Missing, error) {
	result, err := fanout.Ask(context.WithoutCancel(ctx), peers, fanout.Request[message]{
		Scope: scope, Timeout: confirmTimeout,
		Self: func(ctx context.Context) (message, error) { return message{}, t.Save(ctx) },
		Member: func(ctx context.Context, id string) (message, error) {
			return t.exchange(ctx, t.member(id), false)
		},
		Region: func(ctx context.Context, name string) (message, error) {
			return t.exchange(ctx, t.region(name), true)
		},
	})
	for _, response := range result.All() {
		for _, id := range response.Missing {
			result.Missing = append(result.Missing, fanout.Missing{Node: id, Err: errSilent})
		}
	}
	return result.Missing, err
}

// lastExchange is what the node remembers of a peer.
type lastExchange struct {
	vector vector
	at     time.Time
}

// keepExchanged exchanges with each peer that lacks a version, and with the others once in idleInterval, until ctx
// ends.
func (t *Table) keepExchanged(ctx context.Context, peers exchange.Peers, peerOf func(id string) peer) {
	rounds := exchange.Rounds[lastExchange]{Peers: peers, Enabled: func() bool { return true }}
	rounds.Update = func(ctx context.Context, id string, last *lastExchange) {
		p := peerOf(id)
		if time.Since(last.at) < idleInterval && last.vector.covers(t.lastLive(p.scope)) {
			return
		}
		response, err := t.exchange(ctx, p, false)
		switch {
		case err == nil:
			*last = lastExchange{response.Vector, time.Now()}
		case errors.Is(err, errors.ErrUnsupported): // v0.13.0 has no table
			*last = lastExchange{t.lastLive(p.scope), time.Now()}
		}
	}
	_ = rounds.Run(ctx) // it returns nil
}

// Run catches up, and then keeps the store and the peers up to date until ctx ends.
func (t *Table) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { t.keepSaved(ctx) })
	t.firstExchange(ctx)
	if t.cfg.Members != nil {
		running.Go(func() { t.awaitMembers(ctx) })
		running.Go(func() { t.keepExchanged(ctx, t.cfg.Members, t.member) })
	}
	if t.cfg.Regions != nil {
		running.Go(func() { t.keepExchanged(ctx, t.cfg.Regions, t.region) })
	}
	return nil
}
