package transcriptmove

import (
	"hash/crc32"
	"sort"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// A takeover continues a transcript from its copy, in the same epoch, so that clients keep their cursors. The original
// may have entries that the copy lacks, so the two are different branches. The higher branch counts, but no move
// replaces the lower one. Its node first adds its appended events to the higher one.
//
// The branch is the upper part of Version.Moves, so v0.13.0 prefers the higher one too.
const (
	movesBits = 16
	takerBits = 6
)

// Branch is 0 for a transcript that has never been taken over.
func (v Version) Branch() uint64 { return v.Moves >> movesBits }

// TakenBy returns the version with which a node continues a copy. If two nodes do so, the fresher copy gets the higher
// branch.
func (v Version) TakenBy(node string) Version {
	taker := uint64(crc32.ChecksumIEEE([]byte(node))) % (1 << takerBits)
	v.Moves = (max(uint64(v.Updated), v.Branch()>>takerBits+1)<<takerBits | taker) << movesBits
	return v
}

// Fork returns the last position that a transcript shares with another branch, or that before its oldest entry.
// Entries that different databases have written get different stream IDs: see transcript.Bounds.Jumps.
func Fork(own, other transcript.Bounds) uint64 {
	first := own.Oldest - 1
	if own.Epoch != other.Epoch || other.Newest <= first {
		return first
	}
	shared := sort.Search(int(min(own.Newest, other.Newest)-first), func(i int) bool {
		at := own.At(own.Oldest + uint64(i))
		return own.StreamID(at) != other.StreamID(at)
	})
	return first + uint64(shared)
}
