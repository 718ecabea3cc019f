package pebblelog

import (
	"fmt"
	"strings"
)

// keptJumps is how many jumps a transcript keeps even if their entries are trimmed.
const keptJumps = 16

// jump precedes each new entry. It adds to the transcript's Jumps if the database has been opened since the last entry, because
// its files may be an older copy.
func (t *txn) jump(h *head) {
	if h.History == t.db.history {
		return
	}
	b, now := h.bounds(), milliseconds(t.now)
	previous := b.StreamID(b.At(h.Newest)).Seq - h.Newest
	offset := 1000 * (now - min(now, h.Epoch))
	if offset <= previous { // the clock is behind, so any distant number is the best choice
		offset = previous + 1000*(1+now%1e6)
	}
	h.History = t.db.history
	h.Jumps = strings.TrimSpace(fmt.Sprintf("%d+%d %s", h.Newest+1, offset, h.neededJumps()))
}

// neededJumps returns the Jumps without the oldest, if there are many and no client can resume from its entries.
func (h head) neededJumps() string {
	if strings.Count(h.Jumps, " ") < keptJumps {
		return h.Jumps
	}
	fewer := h.bounds()
	fewer.Jumps = h.Jumps[:strings.LastIndexByte(h.Jumps, ' ')]
	if start := fewer.At(h.Oldest - 1 - h.TrimmedCommands); fewer.StreamID(start) == start {
		return h.Jumps
	}
	return fewer.Jumps
}
