package pebblelog

import (
	"encoding/binary"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The keyspace. Values are CBOR, and a field number is never reused.
//
//	'f'                           transcriptmove.TargetState, in a store of copies
//	'h' history                   the number of the last commit that a follower got in that history, in 8 bytes
//	't' session 'c' message_id    command; for an entry of a Unique batch, the ID is preceded by 0xff and the type
//	't' session 'e' seq           entry
//	't' session 'h'               head
//	't' session 'i'               the session ID
//	'u' user session              nothing: the index of users; user is head.User
//	'x' time session              nothing: the session may have expired at that time
const (
	keyTargetState   = 'f'
	prefixCommits    = 'h'
	prefixTranscript = 't'
	prefixUser       = 'u'
	prefixExpiry     = 'x'
	kindCommand      = 'c'
	kindEntry        = 'e'
	kindHead         = 'h'
	kindID           = 'i'
)

// sessionKey is the SHA-256 of a session ID.
type sessionKey [32]byte

func (s sessionKey) prefix(kind byte) []byte {
	return append(append(append(make([]byte, 0, 48), prefixTranscript), s[:]...), kind)
}

func (s sessionKey) command(id string) []byte { return append(s.prefix(kindCommand), id...) }

// uniqueMark precedes the ID of an entry of a Unique batch. The ID of a command is UTF-8, and so has no such byte.
const uniqueMark = "\xff"

// idOf returns the key of an entry's ID. That of a backend's entry exists only after a Unique batch.
func (s sessionKey) idOf(e *transcript.Entry) []byte {
	if e.Direction == transcript.FromClient {
		return s.command(e.MessageID)
	}
	return s.command(uniqueMark + string(e.Type) + e.MessageID)
}

func (s sessionKey) entry(seq uint64) []byte {
	return binary.BigEndian.AppendUint64(s.prefix(kindEntry), seq)
}

func (s sessionKey) expiry(at uint64) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{prefixExpiry}, at), s[:]...)
}

func commitsKey(history uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{prefixCommits}, history)
}

// head is the state of one transcript. The zero head means that there is none.
type head struct {
	Epoch  uint64 `cbor:"1,keyasint"`
	Oldest uint64 `cbor:"2,keyasint"`
	Newest uint64 `cbor:"3,keyasint"`
	// Queued is the number of the first queued command, or 0. All commands from there on are queued.
	Queued  uint64 `cbor:"4,keyasint,omitempty"`
	Expires uint64 `cbor:"5,keyasint"` // Unix milliseconds
	// Unsettled counts the commands that are not settled. It spares most handshakes a scan.
	Unsettled       int    `cbor:"6,keyasint,omitempty"`
	TrimmedCommands uint64 `cbor:"7,keyasint,omitempty"`
	Connections     string `cbor:"8,keyasint,omitempty"`
	// Bytes is the stored size of the entries, except those of earlier releases.
	Bytes int64 `cbor:"9,keyasint,omitempty"`
	Pin   pin   `cbor:"10,keyasint,omitzero"`
	// Renewed is how many milliseconds renewals and KeepUntil have added to Expires since the last entry.
	Renewed int64 `cbor:"11,keyasint,omitempty"`
	Move    move  `cbor:"12,keyasint,omitzero"`
	// Markers counts the loss markers, and Quiet is the milliseconds from the last other entry to the last marker after it.
	Markers uint64 `cbor:"13,keyasint,omitempty"`
	Quiet   int64  `cbor:"14,keyasint,omitempty"`
	// KeepUntil is the earliest expiry, in Unix milliseconds.
	KeepUntil uint64 `cbor:"15,keyasint,omitempty"`
	// History is that of the database which wrote the last entry, or started the transcript.
	History uint64 `cbor:"20,keyasint,omitempty"`
	Jumps   string `cbor:"21,keyasint,omitempty"`
	// Chat and Tenant are those of transcript.Batch, and Read is the highest number that MarkRead has got.
	Chat   bool              `cbor:"22,keyasint,omitempty"`
	Tenant transcript.Tenant `cbor:"23,keyasint,omitempty"`
	Read   uint64            `cbor:"24,keyasint,omitempty"`
	// User is the userHash under which the index has the transcript, or 0.
	User uint64    `cbor:"25,keyasint,omitempty"`
	Copy copyState `cbor:"26,keyasint,omitzero"`
	// Live has the IDs of the live jobs, separated by spaces.
	Live string `cbor:"27,keyasint,omitempty"`
}

func (h head) bounds() transcript.Bounds {
	return transcript.Bounds{Epoch: h.Epoch, Oldest: h.Oldest, Newest: h.Newest, TrimmedCommands: h.TrimmedCommands, Jumps: h.Jumps}
}

func (h head) isQueued(seq uint64) bool { return h.Queued != 0 && seq >= h.Queued }

type command struct {
	Seq     uint64 `cbor:"1,keyasint"`
	Settled bool   `cbor:"2,keyasint,omitempty"`
}

// entry is transcript.Entry with field numbers.
type entry struct {
	Cursor     protocol.Cursor      `cbor:"-"`
	Direction  transcript.Direction `cbor:"1,keyasint"`
	Type       protocol.Type        `cbor:"2,keyasint"`
	MessageID  string               `cbor:"3,keyasint"`
	CausedBy   string               `cbor:"4,keyasint,omitempty"`
	Payload    []byte               `cbor:"5,keyasint,omitempty"`
	Generation int64                `cbor:"6,keyasint,omitempty"`
	RecordedAt int64                `cbor:"7,keyasint"`
}
