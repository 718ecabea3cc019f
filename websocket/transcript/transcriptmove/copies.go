package transcriptmove

import (
	"context"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// A store can be followed by a second one on another node, which then has a copy of each transcript.
//
// The Source emits an Update for each commit, and the Target applies them in order. Every change of a transcript
// changes its head, so a digest of the head identifies its contents. A Delta names the digest that it builds on. A
// Target that has missed an Update therefore reports the transcript as lacking, and never stores one with a hole.

// Stamp identifies a commit. History differs each time that the database is opened.
type Stamp struct{ History, Commits uint64 }

// Update is what one commit has changed. Its Audit applies after its Deltas.
type Update struct {
	Stamp  Stamp
	Deltas []Delta
	Audit  *Audit `cbor:",omitempty"`
}

// Delta changes the copy of one transcript.
type Delta struct {
	_   struct{} `cbor:",toarray"`
	Key transcript.Key
	// Base is the digest that the copy must have. A Delta with the Base 0 replaces the copy.
	Base   uint64
	Writes []Write
	// Head is empty if the transcript is gone.
	Head []byte
	// A transcript that is sent again may take several Deltas. From the one that is Partial until the one that
	// Completes it, the copy is unusable.
	Partial, Completes bool
}

// Write sets a record, deletes one, or deletes those from Key up to Value. Keys are relative to the transcript.
type Write struct {
	_          struct{} `cbor:",toarray"`
	Kind       WriteKind
	Key, Value []byte
}

// WriteKind says what a Write does.
type WriteKind uint8

// The kinds of Write.
const (
	Set WriteKind = iota
	Delete
	DeleteRange
)

// Audit has the digests of all transcripts from one key up to another. To is nil in the last range.
type Audit struct {
	From    transcript.Key
	To      *transcript.Key
	Digests map[transcript.Key]uint64
}

// Follower carries a Source's updates to the Target.
type Follower interface {
	// Following reports whether updates are wanted now. It must not block.
	Following() bool
	// Follow gets each Update once it is durable. It must not block.
	Follow(Update)
	// Await returns when the Target has the updates so far, or has been given up. A store calls it before it
	// acknowledges a write or reveals one.
	Await(ctx context.Context)
}

// Source is a store that has a Follower.
type Source interface {
	// Exists reports whether the store has ever been written to.
	Exists() bool
	// Includes reports whether the store has a commit. An empty disk or a backup lacks some that a Target has.
	Includes(ctx context.Context, stamp Stamp) (bool, error)
	// Audit emits an Audit that starts at a key, and returns its end.
	Audit(ctx context.Context, from transcript.Key) (to *transcript.Key, err error)
	// Resend emits the first transcripts of a list, and returns the rest as Store.Offer does.
	Resend(ctx context.Context, list []Position) (rest []Position, err error)
}

// TargetState is what a Target records beside its copies.
type TargetState struct {
	// Stamp is that of the last Update.
	Stamp Stamp `cbor:"1,keyasint"`
	// Sealed means that a takeover has begun. The Target then gets no more updates.
	Sealed bool `cbor:"2,keyasint,omitempty"`
}

// Target is a store of the copies of one Source. They expire like their originals.
type Target interface {
	Finder
	State(ctx context.Context) (TargetState, error)
	// Apply stores updates. It returns the transcripts of which it lacks a current copy, and by how many the copies
	// have grown. Without room, it deletes each copy that it should change.
	Apply(ctx context.Context, updates []Update, room bool) (lacking []transcript.Key, added int, err error)
	// Evict deletes the copies that have been idle for longest, until it has freed a percentage of the store.
	Evict(ctx context.Context, percent int64) ([]transcript.Key, error)
	// Seal sets TargetState.Sealed.
	Seal(ctx context.Context) error
	// Export reads copies as Store.Offer does, with the versions that Version.TakenBy gives them.
	Export(ctx context.Context, node string, list []Position) (parts []Part, rest []Position, err error)
	// Remove deletes copies, and returns how many there were. If the originals are superseded, it leaves a trace of
	// each until that would have expired.
	Remove(ctx context.Context, keys []transcript.Key, superseded bool) (int, error)
	// Superseded returns a page of those traces, and the start of the next page or nil.
	Superseded(ctx context.Context, from transcript.Key) (page []Copy, next *transcript.Key, err error)
}
