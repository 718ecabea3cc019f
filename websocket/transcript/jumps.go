package transcript

import (
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// StreamID returns the cursor that clients get for a position. The two are equal before the first of the Jumps, and in other epochs.
func (b Bounds) StreamID(position protocol.Cursor) protocol.Cursor {
	for first, offset := range b.jumps {
		if position.Epoch == b.Epoch && position.Seq >= first {
			return b.At(position.Seq + offset)
		}
	}
	return position
}

// Position reverses StreamID. It returns false for a cursor that was jumped over, whose message the store has lost.
func (b Bounds) Position(streamID protocol.Cursor) (protocol.Cursor, bool) {
	position := streamID
	for first, offset := range b.jumps {
		if streamID.Epoch == b.Epoch && streamID.Seq >= first+offset {
			position.Seq -= offset
			break
		}
	}
	return position, b.StreamID(position) == streamID
}

func (b Bounds) jumps(yield func(first, offset uint64) bool) {
	for jump := range strings.FieldsSeq(b.Jumps) {
		left, right, _ := strings.Cut(jump, "+")
		first, _ := strconv.ParseUint(left, 10, 64) // only stores write them
		offset, _ := strconv.ParseUint(right, 10, 64)
		if !yield(first, offset) {
			return
		}
	}
}
