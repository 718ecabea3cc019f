// Package transcriptmove is the contract by which a WebSocket transcript moves from one node's disk to another's.
//
//  1. The sender durably marks the transcript as offered to one receiver. From then on, nothing is written to it.
//  2. The receiver stores the parts. The transcript opens there once the last part is synced.
//  3. The sender deletes its copy if the receiver has stored it, and opens it again if the receiver has refused it. Without a
//     response it can only repeat the offer, also after a restart.
//
// A store can also keep a copy of each transcript on another node (copies.go), which continues it after a takeover
// (branch.go).
//
// The types are sent between nodes as CBOR.
package transcriptmove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// AbsenceLimit is how long a session waits for a node that may have its transcript. After that, it starts a new one.
const AbsenceLimit = 3 * time.Minute

// ErrMoving is a store's error for a transcript that is offered, has just left or has partly arrived.
var ErrMoving = errors.New("the transcript is moving to another node")

// ErrAbsent completes the name of a node or a region for which a session has to wait.
var ErrAbsent = errors.New("may have the session's transcript, but is unavailable and may be restarting")

// ErrDead is an ErrAbsent for nodes whose processes are known to have ended. Their backend connections have ended too.
var ErrDead = fmt.Errorf("%w", ErrAbsent)

// Finder is a transcript store that other nodes search.
type Finder interface {
	// Find returns the copies that the store has of these transcripts, or has given away.
	Find(ctx context.Context, keys []transcript.Key) ([]Copy, error)
	// List returns all unexpired transcripts. A Store returns them in the order of their keys.
	List(ctx context.Context) ([]Copy, error)
}

// Store is a transcript store whose transcripts can move.
type Store interface {
	Finder
	// Offer marks and reads the first transcripts of a list, and returns the rest. It skips those that are in use or offered to
	// another node. If the last part is not complete, the rest begins with its continuation.
	Offer(ctx context.Context, to string, list []Position) (parts []Part, rest []Position, err error)
	// Accept stores parts, and reports for each whether the store has it or a later version. Without room, it only reports.
	// It refuses a transcript while it has another of the same session, or another branch.
	Accept(ctx context.Context, parts []Part, room bool) (stored []bool, err error)
	// Settle ends offers. It deletes the transcripts that the receiver has stored, and opens the others again.
	Settle(ctx context.Context, stored map[transcript.Key]bool) error
	// Drop deletes a transcript like one that has moved, after its appended events have been copied up to a position. It
	// reports false and keeps the transcript if that has later entries, is in use or is offered.
	Drop(ctx context.Context, key transcript.Key, copied protocol.Cursor) (bool, error)
	// Retire is Drop for a branch that a takeover has superseded, even if it is in use or offered.
	Retire(ctx context.Context, key transcript.Key, branch uint64, copied protocol.Cursor) (bool, error)
}

// Version identifies a copy. Within an epoch, only the copy with the most moves counts.
//
// A session can have transcripts of several epochs, because it starts a new one where the old one cannot be found.
type Version struct {
	Epoch, Moves uint64
	// Updated is the time of the last message or of the start, in Unix milliseconds. A loss marker is no message.
	Updated     int64
	HasMessages bool
}

// Compare orders transcripts of different epochs by their worth to the session: one that has messages, and then the one written last.
func (v Version) Compare(other Version) int {
	switch {
	case v.HasMessages == other.HasMessages:
		return cmp.Or(cmp.Compare(v.Updated, other.Updated), cmp.Compare(v.Epoch, other.Epoch))
	case v.HasMessages:
		return 1
	}
	return -1
}

// Copy describes a transcript on one node. The zero Copy means that there is none.
type Copy struct {
	Version
	Key transcript.Key
	// InUse means that a socket or a held backend connection uses it.
	InUse bool
	// Moving means that the copy is offered or has just left.
	Moving bool
	// Left means that the node only remembers having given the transcript away.
	Left bool
	// Current is true in every answer to a search. Without it, v0.13.0 refuses to send appends to the copy.
	Current bool
	// Newest and Jumps are those of transcript.Bounds. v0.13.0 omits them.
	Newest uint64 `cbor:",omitempty"`
	Jumps  string `cbor:",omitempty"`

	// Only List sets these.
	Session   string `cbor:"-"`
	OfferedTo string `cbor:"-"`
	// Behind means that a Target knows its copy to be outdated.
	Behind bool `cbor:"-"`
}

// Bounds returns what Fork needs of the copy.
func (c Copy) Bounds() transcript.Bounds {
	return transcript.Bounds{Epoch: c.Epoch, Newest: c.Newest, Jumps: c.Jumps}
}

// Position is a transcript's next record to send. From is nil at the start.
type Position struct {
	Key  transcript.Key
	From []byte
}

// Part is a range of a transcript's records, as they are stored.
type Part struct {
	// Version is the one that the receiver's copy gets.
	Version
	Key     transcript.Key
	First   bool
	Records [][2][]byte // each key within the transcript, and its value
	// Head is set in the last part.
	Head []byte
	// Repeated means that an earlier offer may have arrived.
	Repeated bool `cbor:"-"`
}

// Last reports whether the part completes its transcript.
func (p Part) Last() bool { return len(p.Head) > 0 }
