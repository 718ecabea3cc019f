package transcriptmove

import "github.com/aquifer-fleet/aquifer/websocket/transcript"

// Header is all of a transcript but its entries, for a move from a node's disk to Valkey.
type Header struct {
	transcript.Summary
	Connections string
	// Live has the IDs of the live jobs, separated by spaces.
	Live string
	// FirstQueued is the number from which on all commands are queued. It follows the newest entry if none is.
	FirstQueued uint64
	Chat        bool
	Tenant      transcript.Tenant
	// Read is the highest number that MarkRead has got.
	Read uint64
	IDs  []ID
}

// ID is a command's, or that of an entry of a Unique batch. The latter follows the byte 255 and its type, and is settled.
type ID struct {
	Name    string
	Seq     uint64
	Settled bool
}
