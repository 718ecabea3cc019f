// Package transcript is the contract between the WebSocket proxy and the store that records its sessions.
//
// A transcript is an ordered log of one session's messages. Its entries are numbered without holes within an epoch, so a
// reader can tell from the numbers alone whether it has missed one. A store drops the oldest entries as its Retention and its
// room require (see MakeRoom), and the whole transcript some time after its last entry.
//
// A store also tracks each retained command, which is how a command reaches the backend at most once:
//
//	queued     recorded while no backend was connected
//	claimed    taken by one writer for forwarding; it may have reached the backend
//	settled    answered by the backend, or reported to the client as maybe_executed
//
// Beside the entries, a store keeps one opaque string for each transcript, Connections. The proxy derives loss markers from it,
// and shares a raw backend's connection through it. It also keeps the IDs of the jobs that are live in the session.
//
// pebblelog and valkeylog implement the contract, and transcripttest checks an implementation.
package transcript

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Store keeps transcripts. It is safe for concurrent use, and its methods return when their context ends.
type Store interface {
	Catalog
	// Open returns the state of a session's transcript. It starts an empty one if there is none.
	Open(ctx context.Context, session string) (State, error)
	// Append records a batch atomically and starts a transcript if there is none. After an error the batch is recorded either
	// once or not at all.
	Append(ctx context.Context, session string, b Batch) (Receipt, error)
	// Read returns up to limit entries that follow a cursor. It stops early after PageBytes of payload. It returns no entries
	// for a cursor of another epoch, and starts at the oldest entry for one that is trimmed.
	Read(ctx context.Context, session string, after protocol.Cursor, limit int) (Page, error)
	// Watch calls wake, until stop is called, whenever another writer may have appended a batch that Signals, or claimed queued
	// commands, after Watch was called. Calls may be spurious or merged. wake must not block or call the store.
	Watch(session, writer string, wake func()) (stop func())
	// TTL returns Retention.TTL.
	TTL() time.Duration
	// Renew restarts the TTL of a session's transcript, if there is one. That keeps a connected but quiet session.
	Renew(ctx context.Context, session string) error
	// MarkRead records that a client has received the entries up to a position, so that its results need not be spared.
	MarkRead(ctx context.Context, session string, upTo protocol.Cursor) error
	// Delete removes a transcript, if there is one, as its expiry would. It works while the store is full.
	Delete(ctx context.Context, key Key) error
	// ShardOf returns the number of the part of the store that has a session's transcript. Parts fail separately, and
	// calls that wait for one delay no call to another. ShardOf must not block.
	ShardOf(session string) int
}

// ErrFull, wrapped in an error of Append, means that the store has no room for the entries now. Nothing of the batch is applied.
// A batch without entries may still succeed.
var ErrFull = errors.New("no room for the transcript")

// PageBytes is the payload size at which a Read stops, so that large messages do not multiply by the limit.
const PageBytes = 1 << 20

// Retention bounds what a store keeps of each session.
type Retention struct {
	// MaxEntries is how many entries are kept at least. A store trims in steps, so it may keep some more.
	MaxEntries int
	// MaxBytes, if not 0, is the size above which older entries are trimmed, even if fewer than MaxEntries are left. This spares the
	// last batch, and the commands that are queued or that a writer has just claimed. A store that is short of space may keep less.
	MaxBytes int64
	// TTL is how long a transcript is kept after its last entry or renewal.
	TTL time.Duration
	// Chats relaxes these limits for a transcript in which a batch with Chat has recorded an entry.
	Chats ChatRetention
}

// ChatRetention is how much more a store keeps of a chat while it has room. The zero value keeps no more.
type ChatRetention struct {
	// TTL is how long a chat is kept after its last entry, if that is longer than Retention.TTL.
	TTL time.Duration
	// AnyNumber lifts MaxEntries, and AnySize lifts MaxBytes.
	AnyNumber, AnySize bool
}

// Direction says who sent a message.
type Direction string

// Directions.
const (
	FromClient  Direction = "client"
	FromBackend Direction = "backend"
)

// Entry is one recorded message. Every entry from the client is a command. A loss marker counts as from the backend.
type Entry struct {
	// Cursor is assigned by the store; Append ignores it.
	Cursor     protocol.Cursor
	Direction  Direction
	Type       protocol.Type
	MessageID  string
	CausedBy   string
	Payload    []byte // JSON text; empty for none
	Generation int64  // of the backend connection; 0 for a command and an appended event
	RecordedAt int64  // Unix milliseconds
}

// Answers returns the IDs of the commands that e settles. Either may be empty.
func (e *Entry) Answers() [2]string {
	switch {
	case e.Direction != FromBackend:
		return [2]string{}
	case e.Type == protocol.TypeAck:
		return [2]string{e.CausedBy, e.MessageID}
	default:
		return [2]string{e.CausedBy}
	}
}

// Appended reports whether a server or a job has written the entry, and no backend connection.
func (e *Entry) Appended() bool {
	prefixed := strings.HasPrefix(e.MessageID, protocol.PrefixAppend) || strings.HasPrefix(e.MessageID, protocol.PrefixJob)
	return e.Type == protocol.TypeEvent && e.Generation == 0 && prefixed
}

// IsResult reports whether the entry is the outcome of a job.
func (e *Entry) IsResult() bool {
	return e.Appended() && strings.HasPrefix(e.MessageID, protocol.PrefixJob)
}

// Envelope returns the message as it is relayed.
func (e *Entry) Envelope() protocol.Envelope {
	if e.Type == protocol.TypeLoss {
		marker, _ := protocol.Parse(e.Payload) // a marker without a reason is still a marker
		marker.Type, marker.StreamID = e.Type, e.Cursor
		return marker
	}
	return protocol.Envelope{
		Type: e.Type, MessageID: e.MessageID, CausedBy: e.CausedBy, StreamID: e.Cursor, Payload: e.Payload, Generation: e.Generation,
	}
}

// Marker returns the entry of a loss marker. The reason, code and detail of why are its payload, which keeps the layout of an
// entry readable for earlier releases.
func Marker(why protocol.Envelope, at time.Time) Entry {
	return Entry{Direction: FromBackend, Type: protocol.TypeLoss, Payload: why.AppendJSON(nil), RecordedAt: at.UnixMilli()}
}

// Bounds is what a transcript retains. An empty one has Oldest 1 and Newest 0. The zero Bounds means that there is none.
type Bounds struct {
	// Epoch is the Unix millisecond in which the transcript started, or higher if needed to exceed an earlier epoch.
	Epoch          uint64
	Oldest, Newest uint64
	// TrimmedCommands is how many entries directly before Oldest are known to have been commands, which no replay needs.
	TrimmedCommands uint64
	// Jumps keeps a client's cursor from naming two messages. A store cannot distinguish a restart from a return to a snapshot,
	// after which it gives lost entries' positions to new ones. So after either, the numbers that clients get jump ahead by the
	// transcript's age in microseconds, which is more than the entries that it can have had.
	//
	// "9+7000 5+3000" adds 7000 to the positions from 9 on, and 3000 to those from 5 to 8. A Store takes and returns only positions.
	Jumps string
}

// At returns the cursor of a sequence number.
func (b Bounds) At(seq uint64) protocol.Cursor { return protocol.Cursor{Epoch: b.Epoch, Seq: seq} }

// Covers reports whether after is a position in the transcript from which every later backend entry is retained.
func (b Bounds) Covers(after protocol.Cursor) bool {
	return after.Epoch == b.Epoch && after.Seq <= b.Newest && after.Seq+1+b.TrimmedCommands >= b.Oldest
}

// Command identifies a recorded command.
type Command struct {
	Cursor    protocol.Cursor
	MessageID string
}

// State is what a new socket needs to know of a transcript.
type State struct {
	Bounds
	// Queued is the number of queued commands.
	Queued int
	// Unanswered are the commands that are claimed and not settled, in order.
	Unanswered []Command
	// Connections is the value of the last Swap.
	Connections string
}

// Batch is one atomic change to a transcript.
type Batch struct {
	// Writer is unique to one socket. A writer has at most one Append in flight. It may be empty for a batch that
	// can be applied twice.
	Writer string
	// Informed names a watcher to which the caller passes the Receipt, or else a wake. It may be empty.
	Informed string
	// Seen is the newest position that the writer knows. A store that has lost it starts a higher epoch, so that it does not
	// give a known number to another message.
	Seen    protocol.Cursor
	Entries []Entry
	// Claim claims every queued command and the new commands of this batch. Without it new commands are queued.
	Claim bool
	// Reported are the IDs of commands to settle because the client has received their maybe_executed.
	Reported []string
	// Swap, if not nil, makes the batch conditional.
	Swap *Swap
	// Unique drops each ack and event whose type and ID equal those of a retained entry of a Unique batch.
	Unique bool
	// MarkLoss makes a store that has lost Seen, but not the whole transcript, begin the higher epoch with a marker.
	MarkLoss bool
	// KeepUntil keeps the transcript from expiring before that Unix millisecond, if the batch records an entry.
	KeepUntil int64
	// Chat makes the transcript a chat, if the batch records an entry. See Retention.Chats.
	Chat bool
	// Tenant becomes that of the transcript, unless it has one.
	Tenant Tenant
	// Live is the ID of a job to add to Page.Live, unless a Unique batch has recorded its result. Beyond MaxLive, it
	// replaces the oldest. Ended is the ID of one to remove. Either may be empty, and neither has a space.
	Live, Ended string
}

// MaxLive is the most live jobs of a transcript.
const MaxLive = 64

// Swap replaces a transcript's Connections. If their value is not Old, nothing of the batch is applied.
type Swap struct{ Old, New string }

// Wakes reports whether a watcher depends on the store to learn of b.
func (b *Batch) Wakes(watcher string) bool { return watcher != b.Writer && watcher != b.Informed }

// Signals reports whether other writers must learn of b: it has a backend entry, queues a command, adds a live job or
// changes the Connections.
func (b *Batch) Signals() bool {
	return b.Live != "" || (b.Swap != nil && b.Swap.Old != b.Swap.New) ||
		slices.ContainsFunc(b.Entries, func(e Entry) bool { return e.Direction == FromBackend || !b.Claim })
}

// Receipt is the result of an Append.
type Receipt struct {
	// Bounds include the batch.
	Bounds
	// Outcomes has one element for each entry of the batch.
	Outcomes []Outcome
	// Claimed are the previously queued commands that the batch has claimed, in order.
	Claimed []Command
	// Waiting means that commands of earlier batches are still queued.
	Waiting bool
	// Conflict means that the batch was not applied because of its Swap. Only Bounds and Connections are set.
	Conflict bool
	// Connections is the value after the batch.
	Connections string
	// MaxBytes, if not 0, is the size to which the store trims this transcript now, unless ChatRetention.AnySize applies.
	// In either case, a backend should not get further ahead of its clients.
	MaxBytes int64
}

// Outcome says what became of one entry.
type Outcome struct {
	// Seq is the entry's number, or for a duplicate that of the original.
	Seq uint64
	// Duplicate means that the entry was not recorded because a command with its ID is retained, or because of Unique.
	Duplicate bool
	// Unanswered means that the original was claimed by an earlier batch and is not settled.
	Unanswered bool
}

// Page is the result of a Read.
type Page struct {
	Bounds
	Entries     []Entry
	Connections string
	// Live has the IDs of the live jobs, oldest first.
	Live []string
}
