// Package transcriptcopy keeps a copy of each transcript on a node's disk at the node's holder. Package holder chooses
// that member, and decides on takeovers.
//
//   - The Ward sends each commit of its store, and the store waits for the confirmation before it acknowledges a
//     message (outbox.go). While the holder is away, nothing waits. Each new stream audits all copies, and resends the
//     outdated ones (stream.go).
//   - The Holder has one store for each ward, within a share of its disk (holder.go, room.go).
//   - In a takeover, the holder seals that store, and adopts the copies as its own transcripts (takeover.go). They then
//     move to their homes like any other. A trace of each remains, by which a ward that returns retires its originals.
//   - A ward on an empty disk or a backup lacks commits that its holder has. It asks for a takeover, which restores its
//     transcripts (survey.go).
//
// Package sessions decides what becomes of a transcript that exists twice.
package transcriptcopy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/holder"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

const (
	path = "/internal/transcripts/copies"

	tick = time.Second
	// heartbeat is how often an idle ward checks that its holder still has its copies.
	heartbeat = 5 * time.Second
	// askTimeout limits a request that has no data, and writeTimeout one that has.
	askTimeout   = 1500 * time.Millisecond
	writeTimeout = 5 * time.Second
)

// operation is what a request asks for.
type operation uint8

const (
	opState      operation = iota + 1 // returns Held, State and Adopted
	opBegin                           // likewise, and replaces the ward's Stream
	opWrite                           // applies Data, and returns Lacking and Full, or Refused
	opTakeOver                        // begins a takeover
	opSuperseded                      // returns the Traces from a key on, and Next
	opRelease                         // deletes the traces
	opIncludes                        // asks a ward whether its store has State.Stamp
)

// message is the request and the response at path.
type message struct {
	Op   operation `cbor:"1,keyasint,omitempty"`
	Ward string    `cbor:"2,keyasint,omitempty"`
	// Stream is a random number. It keeps a delayed write from following those of a later stream.
	Stream uint64 `cbor:"3,keyasint,omitempty"`
	// Data is a list of updates in CBOR. More means that it continues in the next write.
	Data []byte         `cbor:"4,keyasint,omitempty"`
	More bool           `cbor:"5,keyasint,omitempty"`
	From transcript.Key `cbor:"6,keyasint,omitzero"`

	// Held means that the member has a store for the ward, and Adopted that its takeover is complete.
	Held    bool                       `cbor:"7,keyasint,omitempty"`
	State   transcriptmove.TargetState `cbor:"8,keyasint,omitzero"`
	Adopted bool                       `cbor:"9,keyasint,omitempty"`
	// Refused means that the stream has ended, and nothing was applied.
	Refused bool             `cbor:"10,keyasint,omitempty"`
	Lacking []transcript.Key `cbor:"11,keyasint,omitempty"`
	// Full means that the holder has no room for the transcripts that it lacks.
	Full     bool                  `cbor:"12,keyasint,omitempty"`
	Traces   []transcriptmove.Copy `cbor:"13,keyasint,omitempty"`
	Next     *transcript.Key       `cbor:"14,keyasint,omitempty"`
	Includes bool                  `cbor:"15,keyasint,omitempty"`
}

func send(ctx context.Context, peers exchange.Peers, id string, m message, timeout time.Duration) (message, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return exchange.Send(ctx, peers, id, path, m)
}

// Copies is both sides of one node.
type Copies struct {
	*Holder
	Ward *Ward
}

var _ holder.Companion = Copies{}

// Complete implements holder.Companion.
func (c Copies) Complete(epoch int64) bool { return c.Ward.complete(epoch) }

// Unsettled returns an error while the node's store may lack transcripts that belong there, or have superseded ones.
func (c Copies) Unsettled() error {
	if c.adopting() {
		return errors.New("the node is taking over transcripts")
	}
	return c.Ward.Unsettled()
}

// Routes returns the route between nodes.
func (c Copies) Routes() []mux.Route {
	serve := func(w http.ResponseWriter, r *http.Request) {
		exchange.Serve(w, r, func(m message) (message, error) { return c.serve(r.Context(), m) })
	}
	return []mux.Route{{Pattern: "POST " + path, Access: mux.Peer, Handler: http.HandlerFunc(serve)}}
}

func (c Copies) serve(ctx context.Context, m message) (response message, err error) {
	if m.Op == opIncludes {
		response.Includes, err = c.Ward.Source.Includes(ctx, m.State.Stamp)
		return response, err
	}
	s, err := c.storeOf(ctx, m.Ward, m.Op == opBegin)
	if err != nil || s == nil {
		return message{Refused: true}, err
	}
	switch m.Op {
	case opState:
		return s.status(ctx)
	case opBegin:
		return s.begin(ctx, m.Stream)
	case opWrite:
		return c.write(ctx, s, m)
	case opTakeOver:
		return response, c.seal(ctx, s)
	case opSuperseded:
		response.Traces, response.Next, err = s.target.Superseded(ctx, m.From)
		return response, err
	case opRelease:
		return response, c.removeIf(ctx, s, s.adopted.Load)
	}
	return response, fmt.Errorf("the operation %d is unknown", m.Op)
}
